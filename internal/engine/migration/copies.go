package migration

import (
	"context"
	"fmt"

	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/gate"
)

// In a migration that copies disks, libvirt stores a definition with the copies on the destination before it resumes the guest
// there. That definition remains if the resume fails. The copies are outdated as soon as the source continues, so the source
// first records on the SAN that its own disks are the guest's.

// rejectCopies precedes the resume of a source whose guest has never run on the destination. d may be nil.
func (mo *Monitor) rejectCopies(ctx context.Context, uuid string, d *gate.OutgoingMigration) error {
	if d == nil || !d.CopiesDisks || d.Outcome != gate.NeverRan {
		return nil
	}
	for _, h := range exclusiveOf(mo.Holds.HoldsBy(uuid)) {
		if err := mo.keepVolume(ctx, h, d.Peer); err != nil {
			return fmt.Errorf("cannot record that the copies of its disks on %s are outdated: %w", d.Peer, err)
		}
	}
	return mo.Gate.UpdateDeparture(uuid, d, func(d *gate.OutgoingMigration) { d.CopiesDisks = false })
}

// keepVolume makes a copied disk usable again, or has the guest's record ignore the destination's definition.
func (mo *Monitor) keepVolume(ctx context.Context, h model.Hold, destination string) error {
	if h.IsRecord() {
		return mo.SetTags(ctx, h.Target(), []string{model.TagOverruled + destination}, []string{model.TagEdited + destination})
	}
	v, err := mo.Catalog.FindByID(ctx, h.Name, h.Volume.VG, h.Volume.LV)
	if err != nil {
		return err
	}
	l, leaving := v.Leaving()
	if !leaving {
		return nil
	}
	return mo.SetTags(ctx, v, nil, []string{model.TagSuperseded, l.Tag()})
}

// NeverResumed reports whether the gate proves that the guest of the last incoming migration has not run on this host.
func (as *Arrivals) NeverResumed(uuid string) (bool, error) {
	state, err := as.gate.Read(uuid)
	return err == nil && state.Arrival.NeverRan(), err
}
