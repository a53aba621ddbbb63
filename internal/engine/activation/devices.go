package activation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lvm"
)

// usedBy names what holds an open volume, or says how to find out.
func (vf *Verifier) usedBy(v model.Volume) api.Text {
	if users := vf.LVM.Users(v.ID.DMUUID()); len(users) > 0 {
		return api.Textf("in use by %s", strings.Join(users, ", "))
	}
	return api.Textf("run %s and %s on %s to find what uses it",
		api.Advise("lsof /dev/%s", v.Name()), api.Advise("lsblk /dev/%s", v.Name()), vf.Host)
}

// refuseReadOnly refuses active volumes that a guest must write and whose device is read-only.
// QEMU would fail on them without naming the cause.
func (vf *Verifier) refuseReadOnly(ctx context.Context, vols []model.Volume, now inventory.Observation) error {
	written := map[model.VolumeID]bool{}
	for h := range vf.Holds.All() {
		isWrittenDisk := h.Role == model.RoleWritable || h.Role == model.RoleShareable
		if model.IsGuest(h.Owner) && h.Phase != model.PhaseEnding && isWrittenDisk {
			written[h.Volume] = true
		}
	}
	for _, v := range vols {
		if !written[v.ID] {
			continue
		}
		if why := vf.LVM.WhyReadOnly(ctx, v.Name(), now.Devices[v.ID.DMUUID()]); why != "" {
			return api.Errorf(api.KindUnsupported, "%s is not writable on %s: %s, or mark the disk <readonly/>", v.Name(), vf.Host, why)
		}
	}
	return nil
}

// refuseUnmanagedUsers refuses volumes that an unmanaged process or mount has open. Sharing a volume with it is as
// dangerous as sharing it with another host.
func (vf *Verifier) refuseUnmanagedUsers(ctx context.Context, owner string, needs []model.Need, before inventory.Observation) error {
	for try := 0; ; try++ {
		open, err := vf.openUnheld(ctx, owner, needs, before)
		if err != nil || open.LV == "" {
			return err
		}
		// udev briefly opens a device after a writer, such as a stopping guest, closes it.
		if try == 12 {
			return api.Errorf(api.KindInUse, "%s is open on this host (%s), but not by a known guest: %s", open.Name(), vf.Host, vf.usedBy(open))
		}
		<-vf.After(250 * time.Millisecond)
	}
}

func (vf *Verifier) openUnheld(ctx context.Context, owner string, needs []model.Need, before inventory.Observation) (model.Volume, error) {
	var counts map[string]int
	for _, n := range needs {
		// Retained and releasing holds have no legitimate user. The opener may be a QEMU that libvirt has lost track
		// of.
		used := func(h model.Hold) bool {
			hasUser := h.Owner != model.OwnerRetained && h.Phase != model.PhaseEnding
			return h.Volume == n.Volume.ID && hasUser && !hold.Yields(h, owner, n)
		}
		if !before.OfVolume(n.Volume).Active || vf.Holds.Any(used) {
			continue
		}
		if counts == nil {
			var err error
			if counts, err = vf.LVM.OpenCounts(ctx); err != nil {
				return model.Volume{}, api.Errorf(executor.KindOf(err), "cannot determine whether %s is open: %v", n.Volume.Name(), err)
			}
		}
		if counts[n.Volume.ID.DMUUID()] > 0 {
			return n.Volume, nil
		}
	}
	return model.Volume{}, nil
}

// MustBeClosed fails if a volume is open. It retries briefly, because udev opens a device after each change.
func (vf *Verifier) MustBeClosed(ctx context.Context, vols ...model.Volume) error {
	for try := 0; ; try++ {
		open, err := batch.Read(ctx, vf.Resumed, &vf.openReaders, "dmsetup", vf.LVM.OpenCounts)
		if err != nil {
			return api.Errorf(executor.KindOf(err), "cannot determine whether %s is open on %s: %v", vols[0].Name(), vf.Host, err)
		}
		i := slices.IndexFunc(vols, func(v model.Volume) bool { return open[v.ID.DMUUID()] > 0 })
		if i < 0 {
			return nil
		}
		if try == 4 {
			return usageError(api.KindInUse, vols[i], "is open", vf.Host, "", vf.usedBy(vols[i]))
		}
		<-vf.After(250 * time.Millisecond)
	}
}

// TableOf returns the device-mapper table and device name of a held volume.
func (vf *Verifier) TableOf(ctx context.Context, h model.Hold) (lvm.Table, string, error) {
	devices, err := vf.LVM.Devices()
	if err != nil {
		return nil, "", fmt.Errorf("cannot read this host's devices: %w", err)
	}
	dev, active := devices[h.Volume.DMUUID()]
	if !active {
		return nil, "", errors.New("it has no device on this host")
	}
	table, err := vf.LVM.Table(ctx, dev.Name)
	if err != nil {
		return nil, "", fmt.Errorf("cannot read its device-mapper table: %w", err)
	}
	return table, dev.Name, nil
}

// refuseIsolated refuses volumes whose device has an error table, on which all I/O fails.
func (vf *Verifier) refuseIsolated(ctx context.Context, needs []model.Need, before inventory.Observation) error {
	for _, n := range needs {
		if !before.OfVolume(n.Volume).Active {
			continue
		}
		table, _, err := vf.TableOf(ctx, model.Hold{Volume: n.Volume.ID})
		if err != nil {
			return api.Errorf(api.KindLocking, "cannot determine whether %s can be used: %v", n.Volume.Name(), err)
		}
		if table.All(lvm.TargetError) {
			return api.Errorf(api.KindInUse, "%s is isolated on this host (its device has an error table, which blocks I/O from a stale "+
				"source domain after a migration); to clear this state, see %s or deactivate it with %s",
				n.Volume.Name(), api.Advise("virtlvm status"), api.Advise("lvchange -an %s", n.Volume.Name()))
		}
	}
	return nil
}
