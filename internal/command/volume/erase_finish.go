package volume

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
)

// Finish implements deps.Command. A volume to be zeroed is removed only if the job has succeeded.
func (k volumeErase) Finish(ctx context.Context, cmd command.Command, plan erasePlan, status command.Status) (command.Verdict, error) {
	volume, exists, err := k.findPlanned(ctx, plan)
	if err != nil {
		return command.Verdict{}, err
	}
	if !plan.Zero {
		if !exists {
			return k.Conclude(ctx, cmd.Key, plan.deleted())
		}
		return k.removeUnzeroed(ctx, cmd, plan, volume, status.Began)
	}

	report, err := deps.JobResult(ctx, k.Jobs, cmd.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	k.marks.forget(cmd.Key)

	work := activation.Work{Key: cmd.Key}
	zeroed := report.OK()
	if !exists {
		if zeroed && k.remove {
			return k.Conclude(ctx, cmd.Key, plan.deleted())
		}
		return k.fail(ctx, work, plan, deps.FailureReason(k.Jobs, cmd, report, status.Began)+"; it was removed or replaced")
	}

	switch {
	case zeroed && volume.Size > plan.Size:
		return k.failZeroing(ctx, work, plan, volume, report, "it was extended during the command")
	case volume.IncompleteByOther(cmd.Key):
		return k.fail(ctx, work, plan, "another command has since modified it, so it was left unchanged")
	case !zeroed:
		return k.failZeroing(ctx, work, plan, volume, report, deps.FailureReason(k.Jobs, cmd, report, status.Began))
	case k.remove:
		return k.removeZeroed(ctx, work, plan, volume)
	}
	return k.commitErase(ctx, work, plan, volume)
}

// findPlanned looks up the volume. exists is false if it was removed or replaced. A plan that consists only of the
// arguments has no ID, and accepts any volume of that name.
func (k volumeErase) findPlanned(ctx context.Context, plan erasePlan) (volume model.Volume, exists bool, err error) {
	volume, err = k.Engine.Lookup(ctx, plan.Volume)
	if deps.IsNotFound(err) {
		return model.Volume{}, false, nil
	}
	if err != nil {
		return model.Volume{}, false, err
	}
	idUnknown := plan.ID == model.VolumeID{}
	return volume, idUnknown || volume.ID == plan.ID, nil
}

// fail releases the holds and fails the command for a reason.
func (k volumeErase) fail(ctx context.Context, work activation.Work, plan erasePlan, reason string) (command.Verdict, error) {
	return k.Conclude(ctx, work.Key, deps.NotDone("cannot %s %s: %s", k.verb(), plan.Volume, reason))
}

// commitErase commits the erase by removing the tags, unless an attempt before a crash has done so.
func (k volumeErase) commitErase(ctx context.Context, work activation.Work, plan erasePlan, volume model.Volume) (command.Verdict, error) {
	var writtenSince string
	if volume.HasTag(model.TagIncomplete + work.Key) {
		if err := k.markComplete(ctx, work, volume); err != nil {
			return command.Verdict{}, err
		}
	} else {
		writtenSince = k.WrittenSinceNote(work, volume)
	}
	done := deps.Done("erased %s (%s)%s%s", plan.Volume, api.FormatSize(plan.Size), plan.zeroingNote(), writtenSince)
	return k.Conclude(ctx, work.Key, done)
}

// zeroingNote mentions a resumed erase and a discard.
func (p erasePlan) zeroingNote() string {
	note := ""
	if p.From > 0 {
		note = fmt.Sprintf(", resuming at %s", api.FormatSize(p.From))
	}
	if p.Discard {
		note += ", discarded"
	}
	return note
}

// markComplete removes the incomplete and content tags of a zeroed volume. The superseded tag remains, because a
// definition on another host may still refer to the volume.
func (k volumeErase) markComplete(ctx context.Context, work activation.Work, volume model.Volume) error {
	obsolete := append(deps.EraseTags(volume), deps.ContentTags(volume)...)

	// Only an image gives a thin volume its size, so an erased one gets an empty image and keeps the tags that describe it.
	staysThin := !k.remove && volume.Thin() && volume.TaggedSize() > 0
	if staysThin {
		if err := k.createEmptyImage(ctx, work, volume); err != nil {
			return err
		}
		isQcow2Tag := func(tag string) bool { return tag == model.TagFormat+deps.FormatQcow2 }
		obsolete = slices.DeleteFunc(deps.WithoutThin(obsolete), isQcow2Tag)
	}
	return k.untag(ctx, work, volume, obsolete)
}

// createEmptyImage writes an image of the tagged size to a thin volume. It acquires the volume again, because the hold
// does not survive a reboot.
func (k volumeErase) createEmptyImage(ctx context.Context, work activation.Work, volume model.Volume) error {
	locked, err := k.Engine.Acquire(ctx, work, volume.Name(), model.RoleWritable)
	if err != nil {
		return err
	}
	if locked.ID != volume.ID || !slices.Equal(locked.Tags, volume.Tags) {
		return deps.Undetermined("%s changed during the operation", volume.Name())
	}
	return k.Images.Create(ctx, deps.Device(volume.Name()), qemuimg.ImageSpec{Size: volume.TaggedSize()})
}

func (k volumeErase) untag(ctx context.Context, work activation.Work, volume model.Volume, tags []string) error {
	if len(tags) == 0 {
		return nil
	}
	return k.Engine.Retag(ctx, work, volume, nil, tags)
}

// failZeroing fails a command that has not zeroed the whole volume. It keeps the volume, and records how much of it was zeroed.
func (k volumeErase) failZeroing(
	ctx context.Context, work activation.Work, plan erasePlan, volume model.Volume, report job.Report, reason string,
) (command.Verdict, error) {
	if !volume.HasTag(model.TagIncomplete + work.Key) { // untouched, or modified by another command
		return k.fail(ctx, work, plan, reason)
	}

	dataIntact := !deps.MayHaveWritten(report) && !plan.Was
	if dataIntact {
		if err := k.untag(ctx, work, volume, deps.EraseTags(volume)); err != nil {
			return command.Verdict{}, err
		}
		return k.fail(ctx, work, plan, reason)
	}

	recorded, _ := zeroedTo(volume)
	offset := max(recorded, k.reportedOffset(work.Key, plan))
	if err := k.mark(ctx, work.Key, volume, offset); err != nil {
		return command.Verdict{}, err
	}
	return k.fail(ctx, work, plan, fmt.Sprintf(
		"%s; %s of %s were zeroed; the volume remains incomplete, so no guest can start from it: repeat the command on any host to resume",
		reason, api.FormatSize(offset), api.FormatSize(plan.Size)))
}

// Investigate implements deps.Command. It uses the volume's existence and tags, which are the same on every host.
func (k volumeErase) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	plan, err := k.planOrArgs(cmd)
	if err != nil {
		return command.Verdict{}, err
	}
	volume, exists, err := k.findPlanned(ctx, plan)
	if err != nil {
		return command.Verdict{}, err
	}
	if !exists {
		if k.remove {
			return deps.Done("deleted %s", plan.Volume), nil
		}
		return deps.NotDone("cannot %s %s: it was removed or replaced", k.verb(), plan.Volume), nil
	}
	if err := k.LeftByExecutor(ctx, cmd, volume); err != nil {
		return deps.NotYet("the command may still be running: %v", err), nil
	}

	if volume.HasTag(model.TagIncomplete + cmd.Key) {
		zeroed, _ := zeroedTo(volume)
		return deps.NotDone("cannot %s %s: %s is unavailable; %s of %s were zeroed, and no guest can start from the volume: "+
			"repeat the command on any host to resume",
			k.verb(), plan.Volume, cmd.Executor, api.FormatSize(zeroed), api.FormatSize(volume.Size)), nil
	}
	if k.remove {
		return deps.NotDone("cannot %s %s: %s is unavailable, and the volume still exists", k.verb(), plan.Volume, cmd.Executor), nil
	}
	// The volume lacks the incomplete tag both before and after an erase.
	return deps.NotYet("%s is unavailable, and it cannot be determined whether %s was zeroed; "+
		"check or erase it again, then run 'virtlvm command resolve ID'", cmd.Executor, plan.Volume), nil
}

// planOrArgs returns the stored plan, or the arguments if the executor never replied.
func (k volumeErase) planOrArgs(cmd command.Command) (erasePlan, error) {
	if len(cmd.Plan) == 0 {
		return k.parseArgs(cmd.Args)
	}
	var plan erasePlan
	err := deps.DecodePlan(cmd, &plan)
	return plan, err
}

func (k volumeErase) Result(_ context.Context, _ command.Command, plan erasePlan) any {
	return api.EraseResult{Volume: plan.Volume, Size: plan.Size, Zeroed: plan.Zero, Deleted: k.remove}
}
