package daemon

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/service/signs"
)

const (
	// followPause is the time before a journalctl that has ended is started again.
	followPause = 5 * time.Minute
	// farewellPatience bounds the announcement of a shutdown to the other hosts.
	farewellPatience = 5 * time.Second
)

// outageTasks returns the tasks that read this host's own signs. Call it before any hook, because a start replaces the guest's last run.
func (d *Daemon) outageTasks() []task.Task {
	if d.platform.Units != nil { // simulated hosts have no journal, and share the boot of their machine
		return nil
	}
	lost, err := d.LostGuests()
	if err != nil {
		d.Log.Warn("cannot list all guests that were running before this boot", "err", err)
	}
	return []task.Task{
		{Name: "boot-report", Deadline: task.Slow, Run: func(ctx context.Context) { d.reportBoot(ctx, lost) }},
		{Name: "error-lines", Deadline: task.Quick, Run: d.followErrors},
	}
}

func (d *Daemon) reportBoot(ctx context.Context, lost map[string][]api.OutageGuest) {
	paths := d.Config().Paths
	traces := signs.Traces{Runner: d.exec, Root: paths.Root, Sys: paths.Sys, Boot: d.BootID, Booted: time.Now().Add(-uptime())}
	d.Outages.Booted(ctx, traces.Booted, lost, func(logged string) api.BootFindings { return traces.Find(ctx, logged) })
}

func (d *Daemon) followErrors(ctx context.Context) {
	for {
		err := signs.Follow(ctx, d.exec.Follow, d.Outages.AddLine)
		if ctx.Err() != nil {
			return
		}
		d.Log.Warn("cannot follow the journal, so the other hosts get no error lines of this one; will retry", "err", err)
		if !wait.Sleep(ctx, followPause) {
			return
		}
	}
}

// announceShutdown tells the other hosts that this one has not failed.
func (d *Daemon) announceShutdown() {
	ctx, cancel := context.WithTimeout(context.Background(), farewellPatience)
	defer cancel()
	d.Outages.ShutDown(ctx)
}
