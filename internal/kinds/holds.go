package kinds

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// giveBack ends what a command holds. What is open still is noted: the engine goes on by
// itself until it is off.
func giveBack(ctx context.Context, e Engine, key string) (note string, again error) {
	err := e.GiveBack(ctx, key)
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

// GiveBack implements command.Holds. A copy that libvirt makes for a running guest has no job, but
// that guest holds both volumes itself; and what is open stays as it is until it is closed.
func (h Holds) GiveBack(ctx context.Context, key string) error {
	if _, err := ended(ctx, h.Jobs, key); err != nil {
		return err
	}
	_, err := giveBack(ctx, h.Engine, key)
	return err
}

// conclude releases the command's holds and returns its verdict.
func (d Deps) conclude(ctx context.Context, key string, v command.Verdict) (command.Verdict, error) {
	note, err := giveBack(ctx, d.Engine, key)
	if err != nil {
		return command.Verdict{}, err
	}
	v.Reason += note
	return v, nil
}
