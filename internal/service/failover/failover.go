// Package failover keeps guests available through the outages that leave their host alive: a lost network or LUN, a hung guest
// and a reboot. It only submits ordinary commands, so the locks remain the only authority.
package failover

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/running"
)

const (
	// Pauses between two passes, without and with a departure.
	idlePause = 5 * time.Second
	busyPause = time.Second
	// stampLife is how long a host acts on the answers to its stamp.
	stampLife = time.Minute
	// FailedStartLife is how long a host makes no offer for a guest that it has failed to start.
	FailedStartLife = 10 * time.Minute
	// forgottenAfter, in addition to that, is when any host removes a departure that has not changed.
	forgottenAfter = 10 * time.Minute
)

// Commands is the part of command.Children that this package uses.
type Commands interface {
	Find(ctx context.Context, key string) (command.Child, error)
	Ensure(ctx context.Context, key string, req api.CommandRequest) (command.Child, error)
}

// Local is what all parts of this package use.
type Local struct {
	*env.Env
	Ports    func() Ports
	Recent   func() (running.Snapshot, error) // running.Observer.Recent
	Ping     func(context.Context) error      // rpc.Virt.Ping
	Commands func(cause string) Commands
	Reserve  func(context.Context) // reserve.Reserve.Open; it precedes the first local write of each action
}

// Agent takes part in the departures of all hosts. Only one goroutine may use it.
type Agent struct {
	Local
	// Evaluate is placement.Local.Evaluate.
	Evaluate func(context.Context, ...placement.Guest) []placement.Fit
	// Unable returns why this host must not restart any guest.
	Unable func(context.Context) error
	// FailedToStart is guestsync.Registry.FailedToStart.
	FailedToStart func(uuid string, within time.Duration) bool
	// Moved reports a migration.
	Moved func(guest, text string)

	poller   failoverstate.Poller
	board    atomic.Pointer[failoverstate.State]
	links    links
	fitting  fitting
	marked   failoverstate.Stamp      // of the request for which this host was marked as drained
	failures map[run][]time.Duration  // uptimes of the failed migrations
	seen     map[string]time.Duration // uptime at which each departure was first seen in its present state
}

// run identifies one run of a guest.
type run struct {
	uuid   string
	serial uint64
}

// Pass does what the board and the links require, and returns the time until the next pass.
func (a *Agent) Pass(ctx context.Context) time.Duration {
	k := a.Ports()
	b, err := a.poller.Read(ctx, k.Records, k.Engine.CachedTagged(model.TagRecord+model.ClusterRecord), a.Uptime())
	if err != nil {
		a.Log.Debug("cannot read the failover state", "err", err) // the engine reports lost storage
		return idlePause
	}
	a.board.Store(b)
	a.watchLinks(ctx, b)
	a.readLeavingGuests(ctx, b)
	for _, step := range []func(context.Context, *failoverstate.State) error{a.depart, a.updateAcceptances, a.forget} {
		if err := step(ctx, b); err != nil && ctx.Err() == nil {
			a.Log.Warn("cannot update the failover state; will retry", "err", err)
		}
	}
	if len(b.Departures) > 0 {
		return busyPause
	}
	return task.UntilTick(ctx, idlePause)
}

// Moving reports whether a guest was on its way to another host at the last pass. Any goroutine may call it.
func (a *Agent) Moving(uuid string) bool {
	b := a.board.Load()
	return b != nil && b.Moving(uuid)
}

// update changes the board. Its hold looks like that of a lost command, so a restarted daemon releases it.
func (a *Agent) update(ctx context.Context, change func(*failoverstate.State)) error {
	k, key := a.Ports(), fmt.Sprint("failover-", a.Now().UnixNano())
	leave, alone := k.Manager().Adopt(ctx, key)
	if !alone {
		return refuse.InUse("the key %s is in use", key)
	}
	defer leave()
	return failoverstate.Update(ctx, k.Records, key, nil, change)
}

// edit changes a departure on the board.
type edit func(*failoverstate.State, *failoverstate.Departure)

// updateSame calls change unless the departure of a host has been replaced or advanced since it was read.
func (a *Agent) updateSame(ctx context.Context, host string, d *failoverstate.Departure, change edit) error {
	return a.update(ctx, func(b *failoverstate.State) {
		if now := b.Departures[host]; now != nil && identity(host, now) == identity(host, d) {
			change(b, now)
		}
	})
}

func identity(host string, d *failoverstate.Departure) string {
	return fmt.Sprintln(host, d.Phase, d.Request, d.Stamp)
}

func (a *Agent) remove(ctx context.Context, host string, d *failoverstate.Departure) error {
	return a.updateSame(ctx, host, d, func(b *failoverstate.State, _ *failoverstate.Departure) { delete(b.Departures, host) })
}

// readLeavingGuests reads the records of the guests that are leaving any host, because an isolated host cannot announce their stop.
func (a *Agent) readLeavingGuests(ctx context.Context, b *failoverstate.State) {
	registry := a.Ports().Registry
	for _, d := range b.Departures {
		for uuid := range d.Guests {
			if e, ok := registry.Lookup(uuid); ok && d.Phase == failoverstate.Begun {
				tolerate.Log(ctx, "read a guest record again", registry.Reread(ctx, e.Volume.VG, uuid)) // the next pass tries again
			}
		}
	}
}

// forget removes what a failed host or command has left.
func (a *Agent) forget(ctx context.Context, b *failoverstate.State) error {
	before := a.seen
	a.seen = map[string]time.Duration{}
	for host, d := range b.Departures {
		since, known := before[identity(host, d)]
		if !known {
			since = a.Uptime()
		}
		if a.seen[identity(host, d)] = since; a.Uptime()-since > timeout(d)+failoverstate.RestartTime+forgottenAfter {
			return a.remove(ctx, host, d)
		}
	}
	return nil
}

func timeout(d *failoverstate.Departure) time.Duration { return time.Duration(d.Timeout) * time.Second }

// protectedHere reports whether a guest has automatic restart and runs on this host.
func (h Local) protectedHere(e registration.Entry) bool {
	return e.Guest != nil && e.Guest.HA != nil && h.runsHere(e)
}

func (h Local) runsHere(e registration.Entry) bool {
	return e.Guest != nil && e.Guest.Run.Open && e.Guest.Run.Host.Name == h.Host && e.Guest.Run.Host.Boot == h.BootID
}
