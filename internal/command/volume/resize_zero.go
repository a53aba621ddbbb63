package volume

import (
	"context"
	"fmt"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// extensionTags returns the tags that a volume has while the command with a key zeroes its added space.
func extensionTags(key string) []string {
	return []string{model.TagIncomplete + key, model.TagExtending + key}
}

// extend enlarges the volume, unless it is large enough. For a raw disk it zeroes the added space, or warns that it has not.
func (k volumeResize) extend(ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume) error {
	addsRawSpace := plan.Format == deps.FormatRaw && plan.Room > plan.Old
	zero := addsRawSpace && k.Zeroer().WantsZeros(volume, plan.Zeroing)

	var err error
	switch {
	case plan.Room <= volume.Size: // large enough
	case zero:
		err = k.extendAndZero(ctx, cmd, plan, volume)
	default:
		err = k.Engine.Resize(ctx, activation.Work{Key: cmd.Key}, volume, plan.Room)
	}
	if err != nil {
		return err
	}

	if addsRawSpace {
		k.Zeroer().WarnUnzeroed(ctx, volume, plan.Zeroing)
	}
	return nil
}

// extendAndZero enlarges a raw volume and zeroes the added space. Until that is done the volume is tagged as incomplete,
// so that no guest can start with the new size and write where zeros are still to come.
func (k volumeResize) extendAndZero(ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume) error {
	if volume.Size != plan.Old {
		return deps.InUse("its size has changed since the command was accepted; repeat the command")
	}
	work := activation.Work{Key: cmd.Key}
	if err := k.Engine.Retag(ctx, work, volume, extensionTags(cmd.Key), nil); err != nil {
		return err
	}

	resizeErr := k.Engine.Resize(ctx, work, volume, plan.Room)
	if deps.OutcomeUnknown(ctx, resizeErr) {
		return resizeErr
	}
	if resizeErr == nil {
		volume.Size = plan.Room
	}

	// After a failed extension there is nothing to zero, but the tags must still be removed.
	if err := k.zeroAdded(ctx, cmd, plan, volume); err != nil {
		return err
	}
	return resizeErr
}

// zeroAdded completes what extendAndZero has begun. Unless it is to be retried, it leaves the volume untagged.
func (k volumeResize) zeroAdded(ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume) error {
	work := activation.Work{Key: cmd.Key}
	var failure error
	if volume.Size > plan.Old {
		checkUnused := func() error { return k.checkAddedUnused(ctx, work, plan, volume) }
		failure = k.Zeroer().ZeroTail(ctx, cmd, volume, plan.Old, checkUnused)
	}
	if deps.OutcomeUnknown(ctx, failure) {
		return failure
	}
	if failure != nil {
		if undone := k.undoExtension(ctx, work, plan, volume); !undone {
			failure = fmt.Errorf("%w; the space after byte %d may contain data of deleted volumes", failure, plan.Old)
		}
	}

	if err := k.Engine.Retag(ctx, work, volume, nil, extensionTags(cmd.Key)); err != nil {
		return deps.Undetermined("%v", err)
	}
	return failure
}

// undoExtension reduces the volume to its old size, if the command has held it throughout and it has the planned size.
func (k volumeResize) undoExtension(ctx context.Context, work activation.Work, plan resizePlan, volume model.Volume) (undone bool) {
	heldThroughout, err := k.HeldExclusively(ctx, work, volume)
	tolerate.Log(ctx, "read the lock of a volume", err)
	if !heldThroughout || volume.Size != plan.Room {
		return false
	}
	return k.Engine.Resize(ctx, work, volume, plan.Old) == nil
}

// checkAddedUnused returns nil if it is certain that nobody has been able to write to the added space.
func (k volumeResize) checkAddedUnused(ctx context.Context, work activation.Work, plan resizePlan, volume model.Volume) error {
	unreachable, err := k.addedUnreachable(ctx, work, plan, volume)
	if err != nil {
		return err
	}
	if !unreachable || volume.Size != plan.Room {
		return deps.InUse("the added space was not zeroed because it may be in use by now")
	}
	return nil
}

// addedUnreachable reports whether the command has held the volume throughout, or its running guest still sees the old size.
func (k volumeResize) addedUnreachable(ctx context.Context, work activation.Work, plan resizePlan, volume model.Volume) (bool, error) {
	user, err := k.UserOf(volume)
	if err != nil {
		return false, err
	}
	if user == nil {
		return k.HeldExclusively(ctx, work, volume)
	}

	capacity, err := k.Virt.Capacity(ctx, user.UUID, user.Target)
	if err != nil {
		return false, err
	}
	luksHeader := plan.Room - plan.Size
	return capacity > 0 && luksHeader+capacity <= plan.Old, nil
}
