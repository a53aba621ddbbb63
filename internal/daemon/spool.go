package daemon

import (
	"context"

	"virtlvm/internal/api"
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
