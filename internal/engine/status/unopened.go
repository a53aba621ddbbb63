package status

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lvm"
)

// Unopened is a missing path that libvirt failed to open.
type Unopened struct {
	At   time.Time
	Path string
}

// unopenedFor is how long `virtlvm status` reports such a path.
const unopenedFor = 15 * time.Minute

// unopened reports managed volumes that libvirt failed to open and that are still inactive. libvirt calls no hook for a
// hot plug.
func (rp *Reporter) unopened(ctx context.Context) []api.Incident {
	if rp.Unopened == nil {
		return nil
	}
	all, err := rp.Unopened(ctx, rp.Now().Add(-unopenedFor))
	if err != nil || len(all) == 0 {
		if err != nil {
			rp.Log.Debug("cannot determine which volumes libvirt failed to open", "err", err)
		}
		return nil
	}
	devices, err := rp.LVM.Devices()
	if err != nil {
		return nil
	}
	reported := map[string]bool{}
	for _, d := range devices {
		reported[d.Name] = true // active by now
	}
	var found []api.Incident
	for _, u := range all {
		ref, isLV, err := rp.Disks.Resolver.Resolve(domain.Source{Path: u.Path})
		namesVolume := err == nil && isLV && ref.VG != ""
		if !namesVolume || !rp.Scope.IsManaged(ref.VG) || reported[lvm.MapperName(ref.VG, ref.LV)] {
			continue
		}
		reported[lvm.MapperName(ref.VG, ref.LV)] = true
		found = append(found, api.Incident{At: u.At, Kind: api.EventUnopened, Subject: ref.String(), Text: fmt.Sprintf("libvirt could not "+
			"open %s, which is not active on this host; 'virsh attach-disk' does not activate volumes, so use %s",
			ref, api.Advise("virtlvm guest attach GUEST %s", ref))})
	}
	return found
}
