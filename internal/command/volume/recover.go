package volume

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/engine/activation"
)

// Interrupted returns the key of the extension or compaction that keeps guests from starting with a volume, or "".
func Interrupted(v model.Volume) string {
	key, _ := v.HasTagOf(model.TagIncomplete)
	if v.IncompleteByOther(key) || !v.HasTag(tagExtending+key) && !v.HasTag(model.TagCompacting) {
		return ""
	}
	return key
}

// Recover is the deps.Recovery.Volume of an extension or a compaction, which does not depend on the guest.
func Recover(ctx context.Context, d deps.Deps, _ string, v model.Volume) error {
	return finishInterrupted(ctx, d, v)
}

// finishInterrupted ends the Interrupted command of a volume. The volume's lock proves that its executor has stopped working on it.
func finishInterrupted(ctx context.Context, d deps.Deps, v model.Volume) error {
	k, w := volumeCompact{d}, activation.Work{Key: Interrupted(v)}
	v, err := d.Engine.Acquire(ctx, w, v.Name(), model.RoleWritable)
	switch {
	case err != nil, Interrupted(v) != w.Key:
	case v.HasTag(model.TagCompacting):
		err = k.resumeCopy(ctx, w, v)
	default: // after a manual 'virsh blockresize', the guest may have data there
		api.Warn(ctx, api.WarnNotZeroed, "", "the space that was being added to %s may contain data of deleted volumes", v.Name())
		err = d.Engine.Retag(ctx, w, v, nil, extensionTags(w.Key))
	}
	_, unreleased := deps.ReleaseHolds(context.WithoutCancel(ctx), d.Engine, w.Key)
	return cmp.Or(err, unreleased)
}

func (k volumeCompact) resumeCopy(ctx context.Context, w activation.Work, v model.Volume) error {
	s, err := findScratch(ctx, k.Deps, v)
	if err != nil || !s.pending {
		return cmp.Or(err, deps.InUse("%s, which has the data of %s, is missing; restore a backup", scratchName(v), v.Name()))
	}
	if err := k.copyBack(ctx, w, v, s); err != nil {
		return err
	}
	_, err = dest.NewVolume(k.Deps, w, s.Name()).Discard(ctx)
	return err
}
