package daemon

import (
	"context"
	"path/filepath"
	"time"

	"virtlvm/internal/base/task"
	"virtlvm/internal/command/vg"
)

// findManualMoves reports a pvmove that virtlvm has not started.
func (d *Daemon) findManualMoves(ctx context.Context) time.Duration {
	if mirrors, _ := filepath.Glob(filepath.Join(d.Config().Paths.Root, "/dev/mapper/*-pvmove[0-9]*")); len(mirrors) == 0 {
		d.Engine.Health.Set("pvmove", nil)
		return task.UntilTick(ctx, 2*time.Second)
	}
	d.Engine.Health.Set("pvmove", vg.ManualMoves(ctx, d.Deps())...)
	return 5 * time.Second
}

// followLUNs returns the task that follows the changes of the SAN that this host has missed.
func (d *Daemon) followLUNs() func(context.Context) {
	const shortest, longest = 15 * time.Second, 10 * time.Minute
	pause := shortest
	return task.Delay(shortest, task.Repeat(func(ctx context.Context) time.Duration {
		compared, problems := vg.CatchUp(ctx, d.Deps(), d.Config().Scope.Includes)
		d.Engine.Health.Set("LUNs", problems...)
		switch pause = min(pause+shortest, longest); {
		case problems != nil:
			return min(pause, time.Minute)
		case compared:
			return longest
		}
		return pause // the lockspaces may still be starting
	}, nil))
}
