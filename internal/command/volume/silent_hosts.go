package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	engine "virtlvm/internal/engine/volume"
)

// planning returns the context for the plan of a command. Only a deletion can do without a silent host.
func (k volumeErase) planning(ctx context.Context) context.Context {
	if !k.remove {
		return ctx
	}
	return deps.SilenceOf(k.Deps).Planning(ctx)
}

// locking is planning for the work of the command with a key.
func (k volumeErase) locking(ctx context.Context, key string) context.Context {
	if !k.remove {
		return ctx
	}
	return deps.SilenceOf(k.Deps).Locking(ctx, activation.Owner{Key: key})
}

// hostOfRecord returns the other host that must delete a volume while a third is silent, because it runs the volume's guest and so
// holds the record. It returns "" if any host will do.
func (k volumeErase) hostOfRecord(ctx context.Context, name string) string {
	if !k.remove {
		return ""
	}
	v, err := k.Engine.Lookup(ctx, name)
	if err != nil {
		return "" // Plan reports it
	}
	uuid, err := deps.SilenceOf(k.Deps).GuestOf(ctx, v)
	tolerate.Log(ctx, "find the guest of a volume", err) // Plan reports it
	if !k.Registry.Registered(uuid) || len(k.Engine.HoldsBy(uuid)) > 0 {
		return ""
	}

	all := k.Lookup().Locate(ctx, lookup.Query{UUID: uuid, Brief: true})
	if running := all.Running(); len(all.Silent) > 0 && len(running) == 1 {
		return running[0]
	}
	return ""
}

// neededBesideSilence is Engine.Needed for leftovers. One that must wait for a silent host stays, so that the others can go. It fails
// only if none can.
func (k volumePrune) neededBesideSilence(ctx context.Context, candidates []model.Volume) (map[string]string, error) {
	judge := deps.SilenceOf(k.Deps)
	var waiting error
	keepWaiting := func(ctx context.Context, v model.Volume, silent map[string]error) (engine.Ruling, error) {
		ruling, err := judge.Predict(ctx, v, silent)
		if err != nil {
			waiting = err
			ruling.Needed = "must wait: " + api.OneLine(err.Error())
		}
		return ruling, nil
	}

	const noGuest = "none" // every use counts
	needed, err := k.Engine.Needed(engine.WithExcuse(ctx, keepWaiting), noGuest, candidates, nil)
	if err == nil && len(needed) == len(candidates) {
		err = waiting
	}
	return needed, err
}
