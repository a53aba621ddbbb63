package placement

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/foreign"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lunwatch"
)

// Volume is a volume that a guest needs.
type Volume struct {
	Name   string `json:"name"` // vg/lv
	Writes bool   `json:"writes,omitempty"`
}

// hangingLUN returns why LVM would not answer on this host, or "". Other hosts must not wait for its timeout.
func (l Local) hangingLUN() string {
	for _, lun := range l.LUNs.Unusable() {
		if lun.Condition == lunwatch.Hanging {
			return lun.String()
		}
	}
	return ""
}

// checkStorage adds the LUNs and the sources of imports that this host cannot use to a verdict.
func (l Local) checkStorage(ctx context.Context, f *Fit, g Guest, dom *domain.Domain) {
	for _, need := range slices.Concat(g.Volumes, l.volumesOf(dom)) {
		v, err := l.Host.Lookup(ctx, need.Name)
		if err != nil { // the starter reports that, for the volumes of the definition
			if slices.Contains(g.Volumes, need) && len(f.Problems) == 0 {
				f.Problems = []string{err.Error()}
			}
			continue
		}
		if err := l.LUNs.CheckVolume(v, need.Writes); err != nil {
			f.Problems = append(slices.Clip(f.Problems), err.Error())
			return
		}
		if err := foreign.CheckStart(ctx, l.Files, v); err != nil {
			f.Problems = append(slices.Clip(f.Problems), err.Error())
			return
		}
		for _, lun := range l.LUNs.Degraded() {
			if lun.VG == v.VG {
				f.IncompleteVG = lun.String()
			}
		}
	}
}

// volumesOf lists the volumes that a definition names, and the guest's record. An image that only a header names is
// covered by Fit.IncompleteVG.
func (l Local) volumesOf(dom *domain.Domain) (volumes []Volume) {
	for _, disk := range dom.Disks {
		if disk.Source.Optional {
			continue
		}
		for _, image := range disk.Images() {
			ref, isLV, err := l.Host.Resolver.Resolve(image.Source)
			if err == nil && isLV && ref.VG != "" {
				volumes = append(volumes, Volume{Name: ref.String(), Writes: image.Role.Writes()})
			}
		}
	}
	if l.Tagged == nil {
		return volumes
	}
	for _, record := range l.Tagged(model.TagRecord + strings.ToLower(dom.UUID)) {
		if record.HasTag(model.TagRegistered) && !record.Retired() {
			volumes = append(volumes, Volume{Name: record.Name(), Writes: true})
		}
	}
	return volumes
}
