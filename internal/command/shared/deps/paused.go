package deps

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
)

// ActivatePaused prepares a paused guest for a block job, a resize or a migration. If it was migrated or restored while
// paused, its images remain inactive until it resumes: QEMU has not loaded their bitmaps and refuses to copy them, and
// QEMU 7.2 crashes when it is to resize them or hand them over.
//
// It refuses any guest whose QEMU writes other images than libvirt reports, because the job would work on the wrong ones.
func (d Deps) ActivatePaused(ctx context.Context, uuid string) error {
	if err := d.Engine.CheckRecorded(uuid); err != nil {
		return err
	}
	snap, err := d.Guests.Observe()
	g := snap.ByUUID[uuid]
	if err != nil || g.State != StatePaused {
		return err
	}
	g, err = d.Local().Interruptible(g.Name)
	if err != nil || g.BlockJobs { // the images were activated for that copy
		return err
	}
	if inHandoff(d.Engine.HoldsBy(uuid)) { // a guest that has just arrived
		if err := d.Engine.Settle(ctx, uuid); err != nil {
			return err
		}
	}
	if inHandoff(d.Engine.HoldsBy(uuid)) {
		return InUse("the migration of guest %s has not completed; retry later", g.Name)
	}
	return d.Virt.ActivateDisks(ctx, uuid)
}

// inHandoff reports whether another host may write an image that a guest holds.
func inHandoff(holds []model.Hold) bool {
	return slices.ContainsFunc(holds, func(h model.Hold) bool {
		return h.Phase == model.PhaseLent || h.Phase == model.PhaseIncoming
	})
}
