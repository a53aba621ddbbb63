package volume

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// finishZeroing removes a volume that is to be deleted only if the job has succeeded.
func (k volumeErase) finishZeroing(ctx context.Context, r *eraseRun) error {
	volume, exists, err := k.findPlanned(ctx, r.Plan)
	if err != nil {
		return err
	}
	report, err := jobrun.Result(ctx, k.Jobs, r.Key)
	if err != nil {
		return err
	}
	k.marks.forget(r.Key)

	work := r.Owner()
	zeroed := report.OK()
	if !exists {
		if zeroed && k.remove {
			return r.Plan.deleted()
		}
		r.Note("it was removed or replaced")
		return k.failed(r.Plan, "%s", jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr))
	}

	switch {
	case zeroed && volume.Size > r.Plan.Size:
		return k.failZeroing(ctx, r, volume, report, api.Textf("it was extended during the command"))
	case volume.IncompleteByOther(r.Key):
		return k.failed(r.Plan, "another command has since modified it, so it was left unchanged")
	case !zeroed:
		return k.failZeroing(ctx, r, volume, report, jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr))
	case k.remove:
		return k.removeZeroed(ctx, work, r.Plan, volume)
	}
	return k.commitErase(ctx, work, r.Plan, volume)
}

// findPlanned looks up the volume. exists is false if it was removed or replaced. A plan that consists only of the
// arguments has no ID, and accepts any volume of that name.
func (k volumeErase) findPlanned(ctx context.Context, plan erasePlan) (volume model.Volume, exists bool, err error) {
	volume, err = k.Engine.Lookup(ctx, plan.Volume)
	if inventory.IsGone(err) {
		return model.Volume{}, false, nil
	}
	if err != nil {
		return model.Volume{}, false, err
	}
	idUnknown := plan.ID == model.VolumeID{}
	return volume, idUnknown || volume.ID == plan.ID, nil
}

func (k volumeErase) failed(plan erasePlan, format string, args ...any) error {
	return kind.Failed("cannot %s %s: %s", k.verb(), plan.Volume, api.Textf(format, args...))
}

// commitErase commits the erase by removing the tags, unless an attempt before a crash has done so.
func (k volumeErase) commitErase(ctx context.Context, work activation.Owner, plan erasePlan, volume model.Volume) error {
	var writtenSince api.Text
	if volume.HasTag(model.TagIncomplete + work.Key) {
		if err := k.markComplete(ctx, work, volume); err != nil {
			return err
		}
	} else {
		writtenSince = k.Locking().WrittenSinceNote(work, volume)
	}
	return kind.WithNotes(kind.Done("erased %s (%s)%s", plan.Volume, api.FormatSize(plan.Size), plan.zeroingNote()), writtenSince)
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
func (k volumeErase) markComplete(ctx context.Context, work activation.Owner, volume model.Volume) error {
	obsolete := append(managedlv.EraseTags(volume), managedlv.ContentTags(volume)...)

	// Only an image gives a thin volume its size, so an erased one gets an empty image and keeps the tags that describe it.
	staysThin := !k.remove && volume.Thin() && volume.TaggedSize() > 0
	if staysThin {
		if err := k.createEmptyImage(ctx, work, volume); err != nil {
			return err
		}
		isQcow2Tag := func(tag string) bool { return tag == model.TagFormat+storage.Qcow2 }
		obsolete = slices.DeleteFunc(copyplan.WithoutThin(obsolete), isQcow2Tag)
	}
	return k.untag(ctx, work, volume, obsolete)
}

// createEmptyImage writes an image of the tagged size to a thin volume. It acquires the volume again, because the hold
// does not survive a reboot.
func (k volumeErase) createEmptyImage(ctx context.Context, work activation.Owner, volume model.Volume) error {
	locked, err := k.Engine.Acquire(ctx, work, volume.Name(), model.RoleWritable)
	if err != nil {
		return err
	}
	if locked.ID != volume.ID || !slices.Equal(locked.Tags, volume.Tags) {
		return refuse.Undetermined("%s changed during the operation", volume.Name())
	}
	return k.Images.Create(ctx, managedlv.Device(volume.Name()), qemuimg.ImageSpec{Size: volume.TaggedSize()})
}

func (k volumeErase) untag(ctx context.Context, work activation.Owner, volume model.Volume, tags []string) error {
	if len(tags) == 0 {
		return nil
	}
	return k.Engine.Retag(ctx, work, volume, nil, tags)
}

// failZeroing fails a command that has not zeroed the whole volume. It keeps the volume, and records how much of it was zeroed.
func (k volumeErase) failZeroing(ctx context.Context, r *eraseRun, volume model.Volume, report job.Report, reason api.Text) error {
	failed := k.failed(r.Plan, "%s", reason)
	if !volume.HasTag(model.TagIncomplete + r.Key) { // untouched, or modified by another command
		return failed
	}

	dataIntact := !jobrun.MayHaveWritten(report) && !r.Plan.Was
	if dataIntact {
		if err := k.untag(ctx, r.Owner(), volume, managedlv.EraseTags(volume)); err != nil {
			return err
		}
		return failed
	}

	recorded, _ := zeroedTo(volume)
	offset := max(recorded, k.reportedOffset(r.Key, r.Plan))
	if err := k.mark(ctx, r.Key, volume, offset); err != nil {
		return err
	}
	r.Note("%s of %s were zeroed", api.FormatSize(offset), api.FormatSize(r.Plan.Size))
	r.Note("the volume remains incomplete, so no guest can start from it: repeat the command on any host to resume")
	return failed
}

// judge uses the volume's existence and tags, which are the same on every host.
func (k volumeErase) judge(ctx context.Context, r *eraseRun) error {
	volume, exists, err := k.findPlanned(ctx, r.Plan)
	if err != nil {
		return err
	}
	if !exists {
		if k.remove {
			return kind.Done("deleted %s", r.Plan.Volume)
		}
		return kind.Failed("cannot %s %s: it was removed or replaced", k.verb(), r.Plan.Volume)
	}
	if err := k.Locking().LeftByExecutor(ctx, r.Command, volume); err != nil {
		return kind.Undecided("the command may still be running: %v", err)
	}

	if volume.HasTag(model.TagIncomplete + r.Key) {
		zeroed, _ := zeroedTo(volume)
		return kind.Failed("cannot %s %s: %s is unavailable; %s of %s were zeroed, and no guest can start from the volume: "+
			"repeat the command on any host to resume",
			k.verb(), r.Plan.Volume, r.Executor, api.FormatSize(zeroed), api.FormatSize(volume.Size))
	}
	if k.remove {
		return kind.Failed("cannot %s %s: %s is unavailable, and the volume still exists", k.verb(), r.Plan.Volume, r.Executor)
	}
	// The volume lacks the incomplete tag both before and after an erase.
	return kind.Undecided("%s is unavailable, and it cannot be determined whether %s was zeroed; "+
		"check or erase it again, then run 'virtlvm command resolve ID'", r.Executor, r.Plan.Volume)
}
