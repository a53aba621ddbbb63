package deps

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
)

// WrittenSinceNote returns a warning if the command no longer holds a volume that it completed before a reboot.
func (d Deps) WrittenSinceNote(w activation.Work, v model.Volume) string {
	if d.Holds(w, v) {
		return ""
	}
	return "; it may have been modified since"
}

// Holds reports whether the command has held a volume without interruption. Holds do not survive a reboot.
func (d Deps) Holds(w activation.Work, v model.Volume) bool {
	return slices.ContainsFunc(d.Engine.HoldsBy(model.CommandOwner(w.Key, w.Guest)), func(h model.Hold) bool {
		return h.Volume == v.ID && h.Phase == model.PhaseHeld
	})
}

// HeldExclusively is like Holds, and also verifies that the exclusive lock is still in place.
func (d Deps) HeldExclusively(ctx context.Context, w activation.Work, v model.Volume) (bool, error) {
	a, err := d.Engine.StateOf(ctx, v)
	return err == nil && d.Holds(w, v) && a.Is(model.ModeEX), err
}

// ReleaseHolds releases a command's holds. The note names open volumes, which the engine deactivates later.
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

// ReleaseHolds implements command.Holds. A block copy has no job, but its guest holds both volumes, and an open
// volume remains active until it is closed.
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
