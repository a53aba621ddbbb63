package volume

import (
	"cmp"
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
)

func (k volumeResize) finish(ctx context.Context, r *resizeRun) error {
	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	if err != nil && !inventory.IsGone(err) {
		return err
	}

	var done resized
	failure := err // a missing volume fails the command
	if failure == nil {
		done, failure = k.run(ctx, r.Command, &r.Plan, volume, r.Status.StartErr)
	}
	// Even a cancelled command waits for the outcome, because a size may still change, or a job may be zeroing the added space.
	if kind.IsOutcomeOpen(ctx, failure) {
		return failure
	}

	if r.Plan.Retained {
		k.Engine.RetainVolume(ctx, r.Owner(), volume)
	}
	if failure != nil {
		return k.fail(ctx, r, failure)
	}
	return k.succeed(ctx, r, done)
}

// fail ends a command, and notes if it has extended the volume, but not its image or its guest's disk.
func (k volumeResize) fail(ctx context.Context, r *resizeRun, failure error) error {
	plan := r.Plan
	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	isPlannedVolume := err == nil && volume.ID == plan.ID
	mayHaveExtended := !plan.Shrink && !plan.Provisional
	if isPlannedVolume && mayHaveExtended && volume.Size != plan.Old {
		r.Note("the volume itself was extended to %s, and its data is intact: correct the cause, then repeat the command with --size %dB",
			api.FormatSize(volume.Size), plan.Size)
	}

	if _, namesAction := errors.AsType[sizeChangeError](failure); namesAction {
		return kind.Failed("%v", failure)
	}
	return kind.Failed("cannot resize %s: %v", plan.Volume, failure)
}

func (k volumeResize) succeed(ctx context.Context, r *resizeRun, done resized) error {
	plan := r.Plan
	if done.user != nil {
		r.Note("guest %s sees the new size on disk %s", done.user.Guest, done.user.Target)
	}
	volumeSize := api.FormatSize(done.volumeSize)
	if plan.Format != storage.Qcow2 {
		return kind.Done("resized %s to %s", plan.Volume, volumeSize)
	}

	if err := r.Release(ctx); err != nil {
		return err
	}
	k.Declarations().FitCache(ctx, r.Key, plan.Volume)
	diskSize := api.FormatSize(copyplan.RoundUp(plan.Size, copyplan.Sector))
	return kind.Done("resized the disk on %s to %s (the volume has %s)", plan.Volume, diskSize, volumeSize)
}

// judge uses the size of the volume, which every host sees. It decides the outcome for a raw
// disk but not for an image.
func (k volumeResize) judge(ctx context.Context, r *resizeRun) error {
	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	if err != nil && !inventory.IsGone(err) {
		return err
	}
	replaced := r.IsPlanned && volume.ID != r.Plan.ID
	if inventory.IsGone(err) || replaced {
		return kind.Failed("cannot resize %s: it was removed or replaced", r.Plan.Volume)
	}
	if r.Plan.Add || r.Plan.Subtract { // only the plan has the absolute size
		return kind.NeverAcknowledged(r.Command, volume.Name())
	}

	r.Plan.Format = cmp.Or(r.Plan.Format, volume.Format())
	if !r.IsPlanned {
		return k.judgeByArgs(ctx, r.Command, r.Plan, volume)
	}
	extent, _, err := k.Engine.ExtentSize(ctx, volume.VG)
	if err != nil {
		return err
	}
	room, err := k.Sizer().VolumeSize(ctx, r.Plan.Format, r.Plan.Size, extent)
	if err != nil {
		return err
	}
	r.Plan.Room = cmp.Or(r.Plan.Room, room)
	return k.judgeBySize(ctx, r.Command, r.Plan, volume, r.Plan.Format == storage.Qcow2)
}

// judgeByArgs judges a command whose executor never replied, so that the plan has only the arguments. The space that an
// image needs is then unknown, except that it is no less than its disk unless the volume is thin.
func (k volumeResize) judgeByArgs(ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume) error {
	extent, _, err := k.Engine.ExtentSize(ctx, volume.VG)
	if err != nil {
		return err
	}
	if !volume.Thin() {
		plan.Room = copyplan.RoundUp(plan.Size, extent)
	}
	return k.judgeBySize(ctx, cmd, plan, volume, !k.isPlainRaw(ctx, volume, plan.Format))
}

// isPlainRaw reports whether the disk is known to be the whole volume. Only the unavailable executor may have a definition
// that declares the format, so an undeclared volume counts as raw only if it has no qcow2 header.
func (k volumeResize) isPlainRaw(ctx context.Context, volume model.Volume, format string) bool {
	content := k.Engine.Describe(ctx, volume, format)
	if content.FormatErr != nil || content.Image.Format != storage.Raw || content.Image.Encrypted() {
		return false
	}
	return content.Declared || lacksQcow2Header(ctx, k.Deps, volume)
}

// judgeBySize judges a command whose executor is unavailable by the size and the tags of the planned volume. isImage is set
// if the volume's size does not show that of the disk.
func (k volumeResize) judgeBySize(
	ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume, isImage bool,
) error {
	name := volume.Name()
	size := api.FormatSize(volume.Size)
	zeroing := volume.HasTag(model.TagIncomplete + cmd.Key)
	if !isImage && volume.Size == plan.Room && !zeroing {
		return kind.Done("resized %s to %s", name, size)
	}

	// The executor may be alive and have lost only its journal.
	if err := k.Locking().LeftByExecutor(ctx, cmd, volume); err != nil {
		return kind.Undecided("the command may still be running: %v", err)
	}
	if zeroing {
		return kind.Failed("cannot resize %s: %s went down while the added space was being zeroed; the guest's data is intact, "+
			"and %s starts it with the old size; or repeat the command",
			name, cmd.Executor, api.Advise("virtlvm guest start GUEST"))
	}

	notExtended := !plan.Shrink && volume.Size < plan.Room // the volume grows before its image
	if !isImage || notExtended {
		return kind.Failed("cannot resize %s: its size is still %s, and %s is unavailable", name, size, cmd.Executor)
	}
	return kind.Undecided("%s is unavailable, and the virtual size of the image on %s (%s allocated) cannot be determined; "+
		"check it, then run 'virtlvm command resolve ID'", cmd.Executor, name, size)
}

func (p resizePlan) result() api.VolumeResult {
	volume := model.Volume{ID: p.ID, Size: p.Room}
	if p.Format == storage.Qcow2 { // its volume never shrinks
		volume.Size = max(p.Room, p.Old)
	}
	return managedlv.Result(p.Volume, volume, p.Format, p.Size)
}
