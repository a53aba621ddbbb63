package daemon

import (
	"context"
	"path/filepath"
	"time"

	"virtlvm/internal/base/wait"
	"virtlvm/internal/command/vg"
)

// watchLUNs follows the changes of the SAN that this host has missed, and reports a manual pvmove, until ctx ends.
func (d *Daemon) watchLUNs(ctx context.Context) {
	if d.Engine.Signals.AwaitReady(ctx) != nil {
		return
	}
	k := d.Deps()
	go repeat(ctx, 2*time.Second, func() time.Duration {
		if mirrors, _ := filepath.Glob(filepath.Join(d.Config().Paths.Root, "/dev/mapper/*-pvmove[0-9]*")); len(mirrors) == 0 {
			d.Engine.Health.Set("pvmove", nil)
			return 2 * time.Second
		}
		d.Engine.Health.Set("pvmove", vg.ManualMoves(ctx, k)...)
		return 5 * time.Second
	})
	const shortest, longest = 15 * time.Second, 10 * time.Minute
	pause := shortest
	repeat(ctx, pause, func() time.Duration {
		compared, problems := vg.CatchUp(ctx, k, d.Config().Scope.Includes)
		d.Engine.Health.Set("LUNs", problems...)
		switch pause = min(pause+shortest, longest); {
		case problems != nil:
			return min(pause, time.Minute)
		case compared:
			return longest
		}
		return pause // the lockspaces may still be starting
	})
}

// repeat calls pass after a pause, and again after each pause that it returns.
func repeat(ctx context.Context, pause time.Duration, pass func() time.Duration) {
	for wait.Sleep(ctx, pause) {
		pause = pass()
	}
}
