package kit

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/model"
)

// WrittenSinceNote tells of a volume that was complete before the command could say so: after the end of this host others
// may have had it.
func (d Deps) WrittenSinceNote(w activation.Work, v model.Volume) string {
	if d.Holds(w, v) {
		return ""
	}
	return "; it may have been modified since"
}

// Holds reports whether the command has a volume, which it has then had ever since it took it: its
// holds do not survive the host.
func (d Deps) Holds(w activation.Work, v model.Volume) bool {
	return slices.ContainsFunc(d.Engine.HoldsBy(model.CommandOwner(w.Key, w.Guest)), func(h model.Hold) bool {
		return h.Volume == v.ID && h.Phase == model.PhaseHeld
	})
}

// HeldExclusively reports whether a volume has been the command's alone ever since it took it: its lock has not been taken away
// either.
func (d Deps) HeldExclusively(ctx context.Context, w activation.Work, v model.Volume) (bool, error) {
	a, err := d.Engine.StateOf(ctx, v)
	return err == nil && d.Holds(w, v) && a.Is(model.ModeEX), err
}

// ReleaseHolds ends what a command holds. What is open still is noted: the engine goes on by
// itself until it is off.
func ReleaseHolds(ctx context.Context, e Engine, key string) (note string, again error) {
	err := e.ReleaseHolds(ctx, key)
	if api.KindOf(err) == api.KindInUse {
		return "; " + err.Error(), nil
	}
	return "", err
}

// Holds are what commands hold on this host.
type Holds struct {
	Engine Engine
	Jobs   Jobs
}

// Holding implements command.Holds.
func (h Holds) Holding() []string { return h.Engine.Holding() }

// ReleaseHolds implements command.Holds. A copy that libvirt makes for a running guest has no job, but
// that guest holds both volumes itself; and what is open stays as it is until it is closed.
func (h Holds) ReleaseHolds(ctx context.Context, key string) error {
	if _, err := JobResult(ctx, h.Jobs, key); err != nil {
		return err
	}
	_, err := ReleaseHolds(ctx, h.Engine, key)
	return err
}

// Conclude releases the command's holds and returns its verdict.
func (d Deps) Conclude(ctx context.Context, key string, v command.Verdict) (command.Verdict, error) {
	note, err := ReleaseHolds(ctx, d.Engine, key)
	if err != nil {
		return command.Verdict{}, err
	}
	v.Reason += note
	return v, nil
}
