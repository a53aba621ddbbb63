package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

func (k volumeCompact) finish(ctx context.Context, r *compactRun) error {
	failure, err := k.rewriteFailure(ctx, r.Command, r.Plan, r.Status.StartErr)
	if err != nil {
		return err
	}
	if failure == nil {
		failure = k.apply(ctx, r.Command, r.Plan)
		// Even a cancelled command waits for the outcome, because the volume may be tagged, overwritten in part or reduced.
		if kind.IsOutcomeOpen(ctx, failure) {
			return failure
		}
	}

	volume, err := k.reread(ctx, r.Plan)
	if err != nil {
		return err
	}
	note, err := k.removeScratch(ctx, r.Owner(), volume)
	if err != nil {
		return err
	}

	// An attempt before a crash may have reduced the volume, although this one has failed.
	if failure != nil && !r.Plan.reduced(volume) {
		return kind.WithNotes(kind.Failed("cannot compact %s: %v", r.Plan.Volume, failure), note)
	}
	return kind.WithNotes(r.Plan.done(volume), note)
}

// rewriteFailure ensures that the job has ended, and returns why it has failed, if it has. Without a job, the failure is
// startErr, the error of Start.
func (k volumeCompact) rewriteFailure(ctx context.Context, cmd command.Command, plan compactPlan, startErr error) (failure, err error) {
	if !plan.rewrites() {
		return startErr, nil
	}
	return jobFailure(ctx, k.Deps, cmd, startErr)
}

// reread looks up the planned volume. If it was removed or renamed, the result has no ID, so that its scratch volume is kept.
func (k volumeCompact) reread(ctx context.Context, plan compactPlan) (model.Volume, error) {
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if err != nil && !inventory.IsGone(err) {
		return model.Volume{}, err
	}
	if inventory.IsGone(err) || volume.ID != plan.ID {
		return model.Volume{VG: managedlv.VGOf(plan.Volume)}, nil
	}
	return volume, nil
}

// reduced reports whether the planned volume is complete and has become smaller.
func (p compactPlan) reduced(volume model.Volume) bool {
	return volume.ID == p.ID && volume.Size < p.Old && managedlv.CheckComplete(volume) == nil
}

// done ends a compaction that has left the volume with its present size.
func (p compactPlan) done(volume model.Volume) error {
	size := api.FormatSize(volume.Size)
	note := command.NoteOf(p.Note)
	if volume.Size < p.Old {
		return kind.WithNotes(kind.Done("compacted %s from %s to %s", p.Volume, api.FormatSize(p.Old), size), note)
	}
	if note.Message == "" {
		note = api.Textf("it has no space to give back")
	}
	return kind.WithNotes(kind.Done("%s remains at %s", p.Volume, size), note)
}

// apply replaces the image and reduces the volume.
func (k volumeCompact) apply(ctx context.Context, cmd command.Command, plan compactPlan) error {
	if err := k.replaceImage(ctx, cmd, plan); err != nil {
		return err
	}
	return k.reduce(ctx, activation.Owner{Key: cmd.Key}, plan)
}

// replaceImage copies the rewritten image back, if there is one. That image is current only if the command has held the
// volume throughout, or if the incomplete tag has kept guests away.
func (k volumeCompact) replaceImage(ctx context.Context, cmd command.Command, plan compactPlan) error {
	work := activation.Owner{Key: cmd.Key}
	volume, err := managedlv.LookupPlanned(ctx, k.Engine, plan.Volume, plan.ID)
	if err != nil {
		return err
	}
	heldThroughout, err := k.Locking().HeldExclusively(ctx, work, volume)
	if err != nil {
		return err
	}
	if !heldThroughout && volume.HasTag(model.TagCompacting) {
		volume, err = k.acquire(ctx, work, plan)
		if err != nil {
			return err
		}
	}

	scratch, err := findScratch(ctx, k.Deps, volume)
	if err != nil {
		return err
	}
	switch {
	case scratch.pending: // past the commit point
		return k.copyBack(ctx, work, volume, scratch)
	case cmd.Cancelled != "":
		return refuse.InUse("%s", cmd.Cancellation())
	case !heldThroughout:
		return refuse.InUse("the command was interrupted; the data is intact: repeat the command")
	case plan.rewrites() && k.Locking().Holds(work, scratch.Volume):
		return k.copyBack(ctx, work, volume, scratch)
	}
	return nil
}

// reduce frees the end of the volume. It tags the volume as thin first, so that it is never smaller than its disk without that tag.
func (k volumeCompact) reduce(ctx context.Context, work activation.Owner, plan compactPlan) error {
	volume, err := managedlv.LookupPlanned(ctx, k.Engine, plan.Volume, plan.ID)
	if err != nil {
		return err
	}
	content, err := k.compactable(deps.SilenceOf(k.Deps).Locking(ctx, work), volume, plan.Format)
	if err != nil {
		return err
	}
	if _, err := storage.ParseUsage(k.Sizer().Reader(ctx, volume)); err != nil { // the end of the image must be known
		return err
	}

	if err := markThin(ctx, k.Deps, work, volume, content.VirtualSize()); err != nil {
		return err
	}
	return k.Destinations().Trim(ctx, work, volume, content.VirtualSize(), k.ZeroFirst(ctx, volume.VG))
}

// judge uses the size and the tags, which are the same on every host.
func (k volumeCompact) judge(ctx context.Context, r *compactRun) error {
	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	if inventory.IsGone(err) {
		return kind.Failed("cannot compact %s: it was removed", r.Plan.Volume)
	}
	if err != nil {
		return err
	}

	switch {
	case r.Plan.reduced(volume):
		return r.Plan.done(volume)
	case k.Locking().LeftByExecutor(ctx, r.Command, volume) != nil:
		return kind.Undecided("the command may still be running: %s is locked", r.Plan.Volume)
	case volume.HasTag(model.TagCompacting):
		return kind.WithNotes(kind.Failed("cannot compact %s: %s is unavailable", r.Plan.Volume, r.Executor), resumeNote(volume))
	case !r.IsPlanned:
		return kind.NeverAcknowledged(r.Command, r.Plan.Volume)
	}
	return kind.Failed("cannot compact %s: %s is unavailable; the data is intact: repeat the command", r.Plan.Volume, r.Executor)
}

func (k volumeCompact) result(ctx context.Context, r *compactRun) any {
	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	return managedlv.Result(r.Plan.Volume, volume, storage.Qcow2, volume.TaggedSize())
}
