package autobackup

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
)

// ScratchSweeper removes the scratch volumes of commands whose hosts have failed.
type ScratchSweeper struct {
	Engine interface {
		CachedTagged(tag string) []model.Volume
		HoldsOf(id model.VolumeID) []model.Hold
		Free(ctx context.Context, w activation.Owner, v model.Volume, role model.Role) error
		ReleaseHolds(ctx context.Context, key string) error
	}
	// Remove removes the scratch volumes of a command.
	Remove   func(context.Context, activation.Owner) error
	Commands func() *command.Manager
	Log      *slog.Logger
}

// Task returns the periodic task. A free lock proves that a volume is abandoned, once its creation is over.
func (s ScratchSweeper) Task() func(context.Context) {
	var seen []model.Volume
	return task.Every(interval, func(ctx context.Context) {
		listed := s.Engine.CachedTagged(model.TagScratch)
		for _, v := range listed {
			wasSeen := slices.ContainsFunc(seen, func(old model.Volume) bool { return old.ID == v.ID })
			if len(s.Engine.HoldsOf(v.ID)) == 0 && wasSeen {
				s.removeAbandoned(view.New(ctx), v)
			}
		}
		seen = listed
	})
}

func (s ScratchSweeper) removeAbandoned(ctx context.Context, v model.Volume) {
	key, _ := v.HasTagOf(model.TagCommand)
	leave, alone := s.Commands().Adopt(ctx, key)
	if !alone {
		return
	}
	defer leave()
	w := activation.Owner{Key: key}
	if s.Engine.Free(ctx, w, v, model.RoleMirror) != nil {
		return
	}
	if err := errors.Join(s.Remove(ctx, w), s.Engine.ReleaseHolds(ctx, key)); err != nil {
		s.Log.Warn("cannot remove a scratch volume; will retry", "volume", v.Name(), "err", err)
	}
}
