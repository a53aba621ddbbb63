package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// extensionTags returns the tags that a volume of oldSize bytes has while the command with a key zeroes its added space.
func extensionTags(key string, oldSize int64) []string {
	return []string{model.TagIncomplete + key, model.TagExtending + key, fmt.Sprintf("%s%s:%d", model.TagExtendedFrom, key, oldSize)}
}

// sizeBefore returns the size that a volume had before the command with a key extended it. Release 0.5.0 did not record it.
func sizeBefore(volume model.Volume, key string) (size int64, recorded bool) {
	text, _ := volume.HasTagOf(model.TagExtendedFrom + key + ":")
	size, err := strconv.ParseInt(text, 10, 64)
	if err != nil || size <= 0 {
		return volume.Size, false
	}
	return size, true
}

// extend enlarges the volume, unless it is large enough. For a raw disk it zeroes the added space.
func (k volumeResize) extend(ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume) error {
	if plan.Room <= volume.Size {
		return nil
	}
	if plan.Format == storage.Raw && plan.Room > plan.Old && !plan.NoZero {
		return k.extendAndZero(ctx, cmd, plan, volume)
	}
	return k.changeSize(ctx, activation.Owner{Key: cmd.Key}, volume, plan.Room)
}

// extendAndZero enlarges a raw volume and zeroes the added space. Until that is done the volume is tagged as incomplete,
// so that no guest can start with the new size and write where zeros are still to come.
func (k volumeResize) extendAndZero(ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume) error {
	if volume.Size != plan.Old {
		return refuse.InUse("its size has changed since the command was accepted; repeat the command")
	}
	if err := k.Zeroer().CheckUnbegun(ctx, cmd.Key); err != nil {
		return err
	}
	work := activation.Owner{Key: cmd.Key}
	if err := k.Engine.Retag(ctx, work, volume, extensionTags(cmd.Key, plan.Old), nil); err != nil {
		return err
	}

	resizeErr := k.changeSize(ctx, work, volume, plan.Room)
	if kind.IsOutcomeOpen(ctx, resizeErr) {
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

// zeroAdded completes what extendAndZero has begun. It removes the tags only when no guest can get old data from the volume.
func (k volumeResize) zeroAdded(ctx context.Context, cmd command.Command, plan resizePlan, volume model.Volume) error {
	work := activation.Owner{Key: cmd.Key}
	if volume.Size <= plan.Old {
		return k.endExtension(ctx, work, plan, volume)
	}

	checkUnused := func() error { return k.checkAddedUnused(ctx, work, plan, volume) }
	failure := k.Zeroer().ZeroTail(ctx, cmd, volume, plan.Old, checkUnused)
	if failure == nil {
		return k.endExtension(ctx, work, plan, volume)
	}
	if kind.IsOutcomeOpen(ctx, failure) {
		return failure
	}

	user, err := k.GuestDisks().UserOf(volume)
	if err != nil {
		return refuse.Undetermined("%v", err)
	}
	if user != nil {
		return k.zeroBesideGuest(ctx, work, plan, volume)
	}
	return cmp.Or(k.undoExtension(ctx, work, plan), failure)
}

func (k volumeResize) endExtension(ctx context.Context, work activation.Owner, plan resizePlan, volume model.Volume) error {
	if err := k.Engine.Retag(ctx, work, volume, nil, extensionTags(work.Key, plan.Old)); err != nil {
		return refuse.Undetermined("%v", err)
	}
	return nil
}

// zeroBesideGuest repeats a failed zeroing until it succeeds, because the volume of a running guest cannot be reduced.
func (k volumeResize) zeroBesideGuest(ctx context.Context, work activation.Owner, plan resizePlan, volume model.Volume) error {
	unreachable, err := k.addedUnreachable(ctx, work, plan, volume)
	if err != nil {
		return refuse.Undetermined("%v", err)
	}
	if !unreachable {
		inUse := refuse.InUse("the added space was not zeroed because it may be in use by now; "+
			"the space after byte %d may contain data of deleted volumes", plan.Old)
		return cmp.Or(k.endExtension(ctx, work, plan, volume), inUse)
	}

	if err := k.Zeroer().ZeroRange(ctx, volume, plan.Old); err != nil {
		return refuse.Undetermined("%v", err)
	}
	return k.endExtension(ctx, work, plan, volume)
}

// undoExtension takes back the extension of an idle volume, unless another host has. After an error the tags remain.
func (k volumeResize) undoExtension(ctx context.Context, work activation.Owner, plan resizePlan) error {
	volume, err := managedlv.AcquirePlanned(ctx, k.Engine, work, plan.Volume, plan.ID, model.RoleWritable)
	if err != nil || Interrupted(volume) != work.Key {
		return err
	}
	return withdrawAdded(ctx, k.Deps, work, volume, plan.Old)
}

// withdrawAdded ends an unfinished extension of a volume that the command holds. No guest has started with the added space,
// so it is freed, which keeps no guest waiting. If that fails, it is zeroed.
func withdrawAdded(ctx context.Context, d deps.Deps, work activation.Owner, volume model.Volume, oldSize int64) error {
	if volume.Size > oldSize {
		err := d.Engine.Resize(ctx, work, volume, oldSize)
		if err != nil && !kind.IsOutcomeOpen(ctx, err) {
			api.Warn(ctx, api.WarnOther, "", "%s keeps its added space, which is zeroed: %v", volume.Name(), err)
			err = d.Zeroer().ZeroRange(ctx, volume, oldSize)
		}
		if err != nil {
			return err
		}
	}
	return d.Engine.Retag(ctx, work, volume, nil, extensionTags(work.Key, oldSize))
}

// cancel lets the zeroing continue if a running guest has the volume, which then cannot be reduced again.
func (k volumeResize) cancel(ctx context.Context, r *resizeRun) error {
	hasGuest := slices.ContainsFunc(k.Engine.HoldsOf(r.Plan.ID), func(hold model.Hold) bool {
		return model.IsGuest(hold.Owner) && hold.Phase == model.PhaseHeld
	})
	if hasGuest {
		return nil
	}
	return k.Jobs.Stop(ctx, r.Key)
}

// checkAddedUnused returns nil if it is certain that nobody has been able to write to the added space.
func (k volumeResize) checkAddedUnused(ctx context.Context, work activation.Owner, plan resizePlan, volume model.Volume) error {
	unreachable, err := k.addedUnreachable(ctx, work, plan, volume)
	if err != nil {
		return err
	}
	if !unreachable || volume.Size != plan.Room {
		return refuse.InUse("the command has lost its lock, or the size of the volume has changed; repeat the command")
	}
	return nil
}

// addedUnreachable reports whether the command has held the volume throughout, or its running guest still sees the old size.
func (k volumeResize) addedUnreachable(ctx context.Context, work activation.Owner, plan resizePlan, volume model.Volume) (bool, error) {
	user, err := k.GuestDisks().UserOf(volume)
	if err != nil {
		return false, err
	}
	if user == nil {
		return k.Locking().HeldExclusively(ctx, work, volume)
	}

	capacity, err := k.Virt.Capacity(ctx, user.UUID, user.Target)
	if err != nil {
		return false, err
	}
	luksHeader := plan.Room - plan.Size
	return capacity > 0 && luksHeader+capacity <= plan.Old, nil
}
