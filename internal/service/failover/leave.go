package failover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/libvirt/running"
)

// round is a departure that has begun. Its commands have idempotency keys, so a restarted daemon continues it. That daemon
// begins nothing new if the stamp has become old.
type round struct {
	*Agent
	*failoverstate.Departure
	commands Commands
}

// outcome is how far one guest has come.
type outcome struct {
	busy    bool
	failure string
}

// carryOut moves the guests of this host's departure, and ends it when all have arrived or failed.
func (a *Agent) carryOut(ctx context.Context, d *failoverstate.Departure) error {
	cause := "network failover"
	if d.Request != "" {
		cause = "request " + d.Request + " through the shared storage"
	}
	r := round{a, d, a.Commands(cause)}
	if err := r.markDrained(); err != nil {
		return err
	}
	outcomes, busy := map[string]outcome{}, false
	for _, uuid := range slices.Sorted(maps.Keys(d.Guests)) {
		if g := d.Guests[uuid]; g.Migrates {
			outcomes[uuid] = r.migrate(ctx, uuid, g)
		} else {
			outcomes[uuid] = r.stop(ctx, uuid, g)
		}
		busy = busy || outcomes[uuid].busy
	}
	if busy || ctx.Err() != nil {
		return nil
	}
	return r.end(ctx, outcomes)
}

func (r round) key(uuid, step string) string {
	return fmt.Sprintf("failover %s %d %s %s", r.Stamp.Boot, r.Stamp.Uptime, uuid, step)
}

// markDrained takes this host out of placement for a request, and notes the guests for 'host restore'.
func (r round) markDrained() error {
	if r.Request == "" || r.marked == r.Stamp || !r.within(r.Stamp, stampLife) {
		return nil
	}
	file := r.Ports().Placement.Mark
	mark, err := file.Read()
	if err != nil {
		return err
	}
	mark.Drained, mark.Return = cmp.Or(mark.Drained, r.Now()), ""
	for _, uuid := range slices.Sorted(maps.Keys(r.Guests)) {
		mark.Add(placement.Moved{Name: r.Guests[uuid].Name, UUID: uuid, To: r.Guests[uuid].To})
	}
	if err = file.Write(mark); err == nil {
		r.marked = r.Stamp
	}
	return err
}

// submit returns a command of this round. It submits a missing one only if that is allowed.
func (r round) submit(ctx context.Context, key string, allowed bool, kind string, args any) (command.Child, string) {
	child, err := r.commands.Find(ctx, key)
	switch {
	case err == nil && child.Status == command.ChildAbsent && !allowed:
		return child, "virtlvmd was interrupted for too long"
	case err == nil && child.Status == command.ChildAbsent:
		child, err = r.commands.Ensure(ctx, key, command.NewRequest(kind, r.Host, args))
	}
	switch {
	case err != nil:
		return child, api.OneLine(err.Error())
	case child.Status == command.ChildFailed, child.Status == command.ChildUnknown:
		return child, child.Result()
	}
	return child, ""
}

func (r round) migrate(ctx context.Context, uuid string, g *failoverstate.Guest) outcome {
	k := r.Ports()
	rules := guestcheck.Rules(k.Registry, uuid, func() placement.Layout { return recordedLayout(k.Registry.Entries()) })
	// A guest that is cut off leaves even if the rest of its keep-together group stays.
	args := api.MigrateArgs{Guest: g.Name, To: g.To, Persistent: true, With: rules.MateNames()}
	child, failure := r.submit(ctx, r.key(uuid, "migrate"), r.within(r.Stamp, stampLife), api.KindGuestMigrate, args)
	return outcome{child.Status == command.ChildRunning, failure}
}

// stop shuts a guest down, powers it off after the timeout, and waits until another host has started it.
func (r round) stop(ctx context.Context, uuid string, g *failoverstate.Guest) outcome {
	k, limit := r.Ports(), timeout(r.Departure)+failoverstate.RestartTime
	e, _ := k.Registry.Lookup(uuid)
	if !r.runsHere(e) || e.Guest.Run.Serial != g.Serial {
		awaited := e.Guest != nil && e.Guest.Run.Wanted && (!e.Guest.Run.Open || e.Guest.Run.Starting)
		return outcome{busy: awaited && r.within(r.Stamp, limit)}
	}
	if now, err := k.Guests.Observe(); err != nil || now.Liveness(uuid, g.Name) == running.Gone { // its end is not stored yet
		return outcome{busy: r.within(r.Stamp, limit)}
	}
	ctx = guest.ForRestart(ctx)
	key, recent := r.key(uuid, "stop"), r.within(r.Stamp, stampLife)
	if child, err := r.commands.Find(ctx, key); err == nil && child.Status == command.ChildAbsent && recent {
		if !r.portable(e) {
			return outcome{failure: "it has a disk on local storage, or its record is unreadable"}
		}
		if err := k.Registry.BeginLeaving(uuid, registration.EndEvacuated, limit); err != nil {
			return outcome{failure: err.Error()}
		}
	}
	child, failure := r.submit(ctx, key, recent, api.KindGuestStop, api.StopArgs{Guest: g.Name, Timeout: r.Timeout})
	switch {
	case child.Status == command.ChildAbsent:
		return outcome{failure: failure}
	case child.Cancelled != "": // it may still shut down
		return outcome{r.within(r.Stamp, timeout(r.Departure)), "its stop was cancelled"}
	case failure == "" && r.within(r.Stamp, timeout(r.Departure)):
		return outcome{busy: true}
	}
	_, failure = r.submit(ctx, r.key(uuid, "power off"), r.within(r.Stamp, limit), api.KindGuestStop, api.StopArgs{Guest: g.Name, Force: true})
	return outcome{failure == "" && r.within(r.Stamp, limit), failure}
}

// end reports the result.
func (r round) end(ctx context.Context, outcomes map[string]outcome) error {
	k, remaining := r.Ports(), map[string]string{}
	now, unread := k.Guests.Observe()
	tolerate.Log(ctx, "observe the guests that remain", unread) // the command also judges by the records
	for uuid, g := range now.ByUUID {
		if g.Alive == running.Gone {
			continue
		}
		k.Registry.CancelLeaving(uuid, registration.EndEvacuated)
		if remaining[g.Name] = outcomes[uuid].failure; !k.Registry.Registered(uuid) {
			remaining[g.Name] = "it is not registered"
		}
	}
	err := r.updateSame(ctx, r.Host, r.Departure, func(b *failoverstate.State, d *failoverstate.Departure) {
		for uuid, g := range d.Guests {
			if e, _ := k.Registry.Lookup(uuid); d.Request == "" && r.runsHere(e) && e.Guest.Run.Serial != g.Serial {
				r.barFailedHosts(b, e)
			}
		}
		if d.Phase, d.Remaining = failoverstate.Ended, remaining; d.Request == "" {
			delete(b.Departures, r.Host)
		}
	})
	if err != nil {
		return err
	}
	for uuid, g := range r.Guests {
		if failure := outcomes[uuid].failure; failure != "" {
			r.Log.Warn("cannot move a guest off this host", "guest", g.Name, "to", g.To, "err", failure)
			maps.DeleteFunc(r.failures, func(earlier run, _ []time.Duration) bool { return earlier.uuid == uuid && earlier.serial != g.Serial })
			r.failures = with(r.failures, run{uuid, g.Serial}, append(r.recentFailures(run{uuid, g.Serial}), r.Uptime()))
		} else if g.Migrates {
			r.Moved(g.Name, fmt.Sprintf("migrated %s to %s, because %s has no uplink here", g.Name, g.To, g.Links[0]))
		}
	}
	return nil
}

// barFailedHosts keeps the hosts that could not start a guest from offering again, which would reboot it over and over.
func (r round) barFailedHosts(b *failoverstate.State, e registration.Entry) {
	for _, attempt := range e.Guest.Run.Attempts {
		if attempt.Error != "" {
			b.Leave(failoverstate.Left{UUID: e.UUID, Host: attempt.Host, Time: r.Now().UTC()})
		}
	}
}
