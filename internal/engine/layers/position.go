package layers

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/domain"
)

// change is a disk whose top layer is not the one that the holds recorded.
type change struct {
	guest *domain.Domain
	disk  domain.Disk
	holds []model.Hold
	// live is set if the guest has run with this disk. A definition is weaker evidence, because it can be out of date.
	live bool
}

// guarded excludes removable media, and disks whose overlay libvirt discards.
func guarded(disk domain.Disk) bool {
	return disk.Device == "disk" && disk.Role == model.RoleWritable && !disk.Transient
}

// changes compares the holds of an owner with a live configuration, or with the definitions if that is nil.
func (gu *Guard) changes(owner string, live *domain.Domain) (all []change) {
	holds := gu.Holds.Where(func(h model.Hold) bool {
		arriving := h.Phase == model.PhaseIncoming && !h.Attempt.Seen
		isInUse := h.Phase != model.PhaseEnding && !arriving
		return h.Owner == owner && h.Position.Disk != "" && isInUse
	})
	if len(holds) == 0 {
		return nil
	}
	domains := []*domain.Domain{live}
	if live == nil {
		domains = gu.definitions()
	}
	for _, d := range domains {
		for _, disk := range d.Disks {
			own := slices.DeleteFunc(slices.Clone(holds), func(h model.Hold) bool { return h.Position.Guest != d.UUID || h.Position.Disk != disk.Target })
			if guarded(disk) && slices.ContainsFunc(own, func(h model.Hold) bool { return moved(h.Position, disk) }) {
				all = append(all, change{d, disk, own, live != nil})
			}
		}
	}
	return all
}

// moved compares sources as text, so that a renamed volume or a changed symbolic link is not taken for a pivot.
func moved(p model.Position, disk domain.Disk) bool {
	return p.Top != slices.ContainsFunc(disk.Images(), func(im domain.Image) bool {
		return im.Role == model.RoleWritable && im.Source.String() == p.Source
	})
}

func (gu *Guard) definitions() []*domain.Domain {
	all, err := gu.Definitions()
	if err != nil {
		gu.Log.Warn("cannot check the guest definitions for offline snapshots", "err", err)
	}
	return all
}

// place sets the positions of holds that still exist.
func (gu *Guard) place(ctx context.Context, positions map[hold.Key]model.Position) {
	if len(positions) == 0 {
		return
	}
	gu.Holds.Commit(ctx, func(tx *hold.Tx) {
		for key, p := range positions {
			tx.Place(key, p)
		}
	})
}

// ForgetDetached clears the positions in disks that a running guest no longer has, so that another disk with the same
// target is not taken for a pivot. It runs no program.
func (gu *Guard) ForgetDetached(ctx context.Context, d *domain.Domain) {
	cleared := map[hold.Key]model.Position{}
	for _, h := range gu.Holds.HoldsBy(d.UUID) {
		if !slices.ContainsFunc(d.Disks, func(disk domain.Disk) bool { return disk.Target == h.Position.Disk }) {
			cleared[hold.KeyOf(h)] = model.Position{}
		}
	}
	gu.place(ctx, cleared)
}

// Watch records which volumes of a process or operator are the top layers of defined guests.
func (gu *Guard) Watch(ctx context.Context, owner string) {
	holds, found := gu.Holds.HoldsBy(owner), map[hold.Key]model.Position{}
	for _, d := range gu.definitions() {
		for _, disk := range d.Disks {
			ref, isLV, _ := gu.Resolver.Disks.Resolver.Resolve(disk.Source) //nolint:errcheck // an unresolved source is not a held volume
			for _, h := range holds {
				if v := h.Target(); isLV && guarded(disk) && ref.Matches(v.VG, v.LV, v.ID.DMUUID()) {
					found[hold.KeyOf(h)] = model.Position{Guest: d.UUID, Disk: disk.Target, Source: disk.Source.String(), Top: true}
				}
			}
		}
	}
	gu.place(ctx, found)
}
