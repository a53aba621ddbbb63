package volume

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

func (k volumeCompact) Finish(ctx context.Context, cmd command.Command, plan compactPlan, status command.Status) (command.Verdict, error) {
	failure, err := k.rewriteFailure(ctx, cmd, plan, status.Began)
	if err != nil {
		return command.Verdict{}, err
	}
	if failure == nil {
		failure = k.apply(ctx, cmd, plan)
		if deps.OutcomeUnknown(ctx, failure) {
			return command.Verdict{}, failure
		}
	}

	volume, err := k.reread(ctx, plan)
	if err != nil {
		return command.Verdict{}, err
	}
	note, err := k.removeScratch(ctx, activation.Work{Key: cmd.Key}, volume)
	if err != nil {
		return command.Verdict{}, err
	}

	// An attempt before a crash may have reduced the volume, although this one has failed.
	if failure != nil && !plan.reduced(volume) {
		return k.Conclude(ctx, cmd.Key, deps.NotDone("cannot compact %s: %v%s", plan.Volume, failure, note))
	}
	return k.Conclude(ctx, cmd.Key, deps.Done("%s%s", plan.summary(volume), note))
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
	if err != nil && !deps.IsNotFound(err) {
		return model.Volume{}, err
	}
	if deps.IsNotFound(err) || volume.ID != plan.ID {
		return model.Volume{VG: deps.VGOf(plan.Volume)}, nil
	}
	return volume, nil
}

// reduced reports whether the planned volume is complete and has become smaller.
func (p compactPlan) reduced(volume model.Volume) bool {
	return volume.ID == p.ID && volume.Size < p.Old && deps.CheckComplete(volume) == nil
}

func (p compactPlan) summary(volume model.Volume) string {
	size := api.FormatSize(volume.Size)
	if volume.Size >= p.Old {
		return fmt.Sprintf("%s remains at %s%s", p.Volume, size, cmp.Or(p.Note, "; it has no space to give back"))
	}
	return fmt.Sprintf("compacted %s from %s to %s%s", p.Volume, api.FormatSize(p.Old), size, p.Note)
}

// apply replaces the image and reduces the volume.
func (k volumeCompact) apply(ctx context.Context, cmd command.Command, plan compactPlan) error {
	if err := k.replaceImage(ctx, cmd, plan); err != nil {
		return err
	}
	return k.reduce(ctx, activation.Work{Key: cmd.Key}, plan)
}

// replaceImage copies the rewritten image back, if there is one. That image is current only if the command has held the
// volume throughout, or if the incomplete tag has kept guests away.
func (k volumeCompact) replaceImage(ctx context.Context, cmd command.Command, plan compactPlan) error {
	work := activation.Work{Key: cmd.Key}
	volume, err := deps.LookupPlanned(ctx, k.Engine, plan.Volume, plan.ID)
	if err != nil {
		return err
	}
	heldThroughout, err := k.HeldExclusively(ctx, work, volume)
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
		return deps.InUse("it was cancelled: %s", cmd.Cancelled)
	case !heldThroughout:
		return deps.InUse("the command was interrupted; the data is intact: repeat the command")
	case plan.rewrites() && k.Holds(work, scratch.Volume):
		return k.copyBack(ctx, work, volume, scratch)
	}
	return nil
}

// reduce frees the end of the volume. It tags the volume as thin first, so that it is never smaller than its disk without that tag.
func (k volumeCompact) reduce(ctx context.Context, work activation.Work, plan compactPlan) error {
	volume, err := deps.LookupPlanned(ctx, k.Engine, plan.Volume, plan.ID)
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
	return k.Trim(ctx, work, volume, content.VirtualSize(), k.ZeroFirst(ctx, volume.VG))
}

// Investigate implements deps.Command. It uses the size and the tags, which are the same on every host.
func (k volumeCompact) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	var plan compactPlan
	if err := deps.DecodePlanOrArgs(cmd, &plan, &plan.CompactArgs); err != nil {
		return command.Verdict{}, err
	}
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if deps.IsNotFound(err) {
		return deps.NotDone("cannot compact %s: it was removed", plan.Volume), nil
	}
	if err != nil {
		return command.Verdict{}, err
	}

	switch {
	case plan.reduced(volume):
		return deps.Done("%s", plan.summary(volume)), nil
	case k.LeftByExecutor(ctx, cmd, volume) != nil:
		return deps.NotYet("the command may still be running: %s is locked", plan.Volume), nil
	case volume.HasTag(model.TagCompacting):
		return deps.NotDone("cannot compact %s: %s is unavailable%s", plan.Volume, cmd.Executor, resumeNote(volume)), nil
	case len(cmd.Plan) == 0:
		return deps.NeverAcknowledged(cmd, plan.Volume), nil
	}
	return deps.NotDone("cannot compact %s: %s is unavailable; the data is intact: repeat the command", plan.Volume, cmd.Executor), nil
}

func (k volumeCompact) Result(ctx context.Context, _ command.Command, plan compactPlan) any {
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	return deps.VolumeResult(plan.Volume, volume, deps.FormatQcow2, volume.TaggedSize())
}
