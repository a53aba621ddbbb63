package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
)

// Interrupted returns the key of the extension or compaction that keeps guests from starting with a volume, or "".
func Interrupted(volume model.Volume) string {
	key, _ := volume.HasTagOf(model.TagIncomplete)
	recoverable := volume.HasTag(model.TagExtending+key) || volume.HasTag(model.TagCompacting)
	if !recoverable || volume.IncompleteByOther(key) {
		return ""
	}
	return key
}

// Recover undoes the interrupted extension of a volume, or finishes its compaction, before any guest starts.
func Recover(ctx context.Context, d deps.Deps, _ string, volume model.Volume) error {
	return finishInterrupted(ctx, d, volume)
}

// finishInterrupted ends the command that Interrupted finds on a volume. It acts under that command's key, and releases
// the holds of that key even after a failure.
func finishInterrupted(ctx context.Context, d deps.Deps, volume model.Volume) error {
	work := activation.Owner{Key: Interrupted(volume)}
	err := takeOver(ctx, d, work, volume.Name())
	releaseErr := d.Engine.ReleaseHolds(context.WithoutCancel(ctx), work.Key)
	if err != nil {
		return err
	}
	if api.KindOf(releaseErr) == api.KindInUse { // the engine deactivates an open volume later
		return nil
	}
	return releaseErr
}

// takeOver acquires a volume and makes it usable again. The lock proves that the executor of the interrupted command has
// stopped working on the volume.
func takeOver(ctx context.Context, d deps.Deps, work activation.Owner, name string) error {
	volume, err := d.Engine.Acquire(ctx, work, name, model.RoleWritable)
	if err != nil {
		return err
	}
	if Interrupted(volume) != work.Key { // it was dealt with before the lock was acquired
		return nil
	}
	if volume.HasTag(model.TagCompacting) {
		return volumeCompact{d}.resumeCopyBack(ctx, work, volume)
	}

	oldSize, recorded := sizeBefore(volume, work.Key)
	if !recorded {
		api.Warn(ctx, api.WarnNotZeroed, "", "the space that was being added to %s may contain data of deleted volumes", volume.Name())
	}
	return withdrawAdded(ctx, d, work, volume, oldSize)
}

// resumeCopyBack restores a partly overwritten volume from its scratch volume, and then removes the scratch volume.
func (k volumeCompact) resumeCopyBack(ctx context.Context, work activation.Owner, volume model.Volume) error {
	scratch, err := findScratch(ctx, k.Deps, volume)
	if err != nil {
		return err
	}
	if !scratch.pending {
		return refuse.InUse("%s, which has the data of %s, is missing; restore a backup", scratchName(volume), volume.Name())
	}

	if err := k.copyBack(ctx, work, volume, scratch); err != nil {
		return err
	}
	_, err = dest.NewVolume(k.Deps, work, scratch.Name()).Discard(ctx)
	return err
}
