package daemon

import (
	"context"
	"time"

	"virtlvm/internal/base/task"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/service/watch"
)

// watchDevices notifies the engine of device-mapper uevents, and falls back to polling if they are
// unavailable.
func (d *Daemon) watchDevices(ctx context.Context) {
	const pause = 10 * time.Second
	changed := make(chan struct{}, 1)
	go onEach(ctx, changed, func() { d.Engine.Drift.DevicesChanged(ctx) })
	for {
		socket, err := watch.Open()
		if err == nil {
			err = watch.Devices(ctx, socket, changed)
		}
		if ctx.Err() != nil {
			return
		}
		d.Log.Error("cannot watch devices; falling back to polling", "err", err)
		if !wait.Sleep(ctx, pause) {
			return
		}
		d.Engine.Drift.DevicesChanged(ctx) // catch up on missed events
	}
}

// onEach makes a pass for each event until ctx ends.
func onEach(ctx context.Context, events <-chan struct{}, pass func()) {
	for {
		select {
		case <-events:
			task.Do(ctx, pass)
		case <-ctx.Done():
			return
		}
	}
}
