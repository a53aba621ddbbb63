package daemon

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/service/clocks"
	"virtlvm/internal/service/overview"
)

// watchLibvirt requests reconciliation when libvirt reports a device change. The details come from the
// status files, which are also watched. It also collects panics and watchdog events.
func (d *Daemon) watchLibvirt(ctx context.Context) {
	const pause = time.Second // the events of a host's first guest are missed until then
	d.virt.Watch(ctx, d.guestsRun, pause, d.Engine.Signals.Kick, d.Mishaps.Add)
}

// watchResumes renews the stamp of each guest that resumes, and has its clock set.
func (d *Daemon) watchResumes(setter *clocks.Setter) func(context.Context) {
	resumed := func(uuid string) {
		d.Memory.Renew(uuid)
		setter.Resumed(uuid)
	}
	return func(ctx context.Context) {
		d.virt.WatchResumes(ctx, d.guestsRun, time.Second, resumed, d.Memory.RenewAll)
	}
}

// hasAgent reports whether the CPUs of a guest run, and its agent is connected.
func (d *Daemon) hasAgent(uuid string) bool {
	now, err := d.Guests.Recent()
	guest := now.ByUUID[uuid]
	return err == nil && guest.State == "running" && domain.HasAgent(guest.XML)
}

// watchGuests requests reconciliation when a status file changes or a QEMU exits.
func (d *Daemon) watchGuests(ctx context.Context) {
	changed := make(chan struct{}, 1)
	go onEach(ctx, changed, d.Engine.Signals.Kick)
	if err := d.Guests.Watch(ctx, changed); err != nil && ctx.Err() == nil {
		d.Log.Error("cannot watch the guests; falling back to polling", "err", err)
	}
}

// followSwitches reads every version of the status files.
func (d *Daemon) followSwitches(ctx context.Context) {
	if err := d.switches.Follow(ctx); ctx.Err() == nil {
		d.Log.Warn("cannot follow block jobs; a guest that stops during one may have differing definitions", "err", err)
	}
}

// breakDeadlocks returns the pass that fails the starts which libvirt would never end.
func (d *Daemon) breakDeadlocks() func(context.Context) {
	deadlocks := &running.Deadlocks{Observer: d.Guests}
	return func(ctx context.Context) {
		guests, err := deadlocks.Break(time.Now())
		tolerate.Log(ctx, "end the deadlocked start of a guest", err) // the next pass tries again
		for _, guest := range guests {
			d.Engine.Health.Event(api.EventGuest, guest,
				"ended the start of "+guest+", which had deadlocked in libvirt's lock driver; if the command has failed, repeat it")
		}
	}
}

// guestsRun reports whether libvirt has a guest's status file.
func (d *Daemon) guestsRun() bool {
	now, err := d.Guests.Recent()
	return err == nil && len(now.ByUUID)+len(now.Unknown) > 0
}

// registryTimeout bounds a start, which includes the hook's wait for its turn, and a definition, for which libvirt may
// first probe QEMU.
const registryTimeout = 5 * time.Minute

// guestLoad returns the function that reads the counters of the running guests.
func (d *Daemon) guestLoad() func(context.Context) (map[string]api.LoadCounters, error) {
	meter := d.virt.LoadMeter(overview.GuestLoadTimeout)
	return func(ctx context.Context) (map[string]api.LoadCounters, error) {
		all, err := meter.Read(ctx, d.Guests)
		if len(all) == 0 {
			return nil, err
		}

		// As in the lists of guests, the tags of a definition replace those with which the guest was started.
		defined, unread := d.Definitions()
		for _, definition := range defined {
			if counters, runs := all[definition.UUID]; runs {
				counters.Tags = definition.Tags
				all[definition.UUID] = counters
			}
		}
		return all, errors.Join(err, unread)
	}
}
