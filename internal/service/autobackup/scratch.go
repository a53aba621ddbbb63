package autobackup

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// SweepScratch returns the task that removes the scratch volumes of commands whose hosts have failed. A free lock proves that
// a volume is abandoned, once its creation is over.
func SweepScratch(d deps.Deps) func(context.Context) {
	var seen []model.Volume
	return task.Every(interval, func(ctx context.Context) {
		listed := d.Engine.CachedTagged(model.TagScratch)
		for _, v := range listed {
			if len(d.Engine.HoldsOf(v.ID)) == 0 && slices.ContainsFunc(seen, func(old model.Volume) bool { return old.ID == v.ID }) {
				removeAbandoned(view.New(ctx), d, v)
			}
		}
		seen = listed
	})
}

func removeAbandoned(ctx context.Context, d deps.Deps, v model.Volume) {
	key, _ := v.HasTagOf(model.TagCommand)
	leave, alone := d.Commands().Adopt(ctx, key)
	if !alone {
		return
	}
	defer leave()
	if w := (activation.Work{Key: key}); d.Engine.Free(ctx, w, v, model.RoleMirror) == nil {
		if err := errors.Join(d.Scratch().RemoveScratch(ctx, w), d.Engine.ReleaseHolds(ctx, key)); err != nil {
			d.Log.Warn("cannot remove a scratch volume; will retry", "volume", v.Name(), "err", err)
		}
	}
}
