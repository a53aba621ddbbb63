package daemon

import (
	"context"
	"os"
	"time"

	"virtlvm/internal/base/task"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/service/watch"
)

// watchDevices notifies the engine of device-mapper uevents.
func (d *Daemon) watchDevices(ctx context.Context) {
	d.onUevents(ctx, "devices", 10*time.Second, watch.Devices, func() { d.Engine.Drift.DevicesChanged(ctx) })
}

// watchDisks lets the reader of VG metadata ask LVM for its devices again after a LUN has come, gone or changed.
func (d *Daemon) watchDisks(ctx context.Context) {
	// udevTime is how long after the kernel's event udev may create the names on which LVM's filters depend.
	const udevTime = 5 * time.Second
	d.onUevents(ctx, "disks", time.Minute, watch.Disks(os.DirFS(d.Config().Paths.Sys)), func() {
		d.Metadata.Rebind()
		time.AfterFunc(udevTime, d.Metadata.Rebind)
	})
}

// onUevents makes a pass after the events that follow selects, or after each pause while uevents are unavailable.
func (d *Daemon) onUevents(ctx context.Context, what string, pause time.Duration, follow watch.Follower, pass func()) {
	changed := make(chan struct{}, 1)
	go onEach(ctx, changed, pass)
	for {
		socket, err := watch.Open()
		if err == nil {
			err = follow(ctx, socket, changed)
		}
		if ctx.Err() != nil {
			return
		}
		d.Log.Error("cannot watch "+what+"; falling back to polling", "err", err)
		if !wait.Sleep(ctx, pause) {
			return
		}
		pass() // catch up on missed events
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
