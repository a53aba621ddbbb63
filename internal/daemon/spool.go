package daemon

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/journal/spool"
)

// drainSpool processes the spooled hook events.
func (d *Daemon) drainSpool(ctx context.Context) {
	taken, broken, err := spool.Drain(d.SpoolDir(), func(call api.HookCall) error {
		d.Engine.Hooks.ReplaySpool(ctx, call)
		return nil
	})
	if err != nil {
		d.Log.Error("cannot read all spooled hook events", "err", err)
	}
	if taken+broken > 0 {
		d.Log.Info("processed spooled hook events", "processed", taken, "unreadable", broken)
		d.Engine.Signals.Kick()
	}
}

// watchSpool processes events that are spooled at runtime, when a hook times out on a slow daemon.
func (d *Daemon) watchSpool(ctx context.Context) {
	const pause = 5 * time.Second
	for wait.Sleep(ctx, pause) {
		d.drainSpool(ctx)
	}
}
