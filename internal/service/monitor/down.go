package monitor

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lease"
)

// down reports the guests that have stopped although nobody asked them to, and that nothing will restart.
func (g Guests) down(ctx context.Context) ([]*alarm.Problem, error) {
	unregistered, err := g.downUnregistered(ctx)
	return append(g.downRegistered(ctx), unregistered...), err
}

// downRegistered judges by the records, so it includes the guests of a dead host.
func (g Guests) downRegistered(ctx context.Context) (all []*alarm.Problem) {
	tables := map[string]map[int]lease.Host{}
	failure := func(e registration.Entry) string {
		if g.shutDownHere(e) { // it is not restarted, because somebody may have asked for that
			return g.Lookup.Runs.Read(e.UUID).Failure
		}
		if e.Guest == nil || e.Guest.HA != nil || !e.Guest.Run.Wanted || g.Moving(e.UUID) {
			return ""
		}
		run, vg := e.Guest.Run, e.Volume.VG
		if _, read := tables[vg]; !read && run.Open && run.Host.Name != g.Host {
			var err error
			tables[vg], err = g.Registry.Hosts(ctx, vg)
			tolerate.Log(ctx, "read the hosts of a lockspace", err) // an unreadable lockspace shows no host as lost
		}
		switch lost, _ := run.Host.Lost(tables[vg]); {
		case run.Open && lost, run.End == registration.EndHostFailed:
			return "its host " + run.Host.Name + " has failed"
		case !run.HasFailed():
			return ""
		}
		return cmp.Or(g.Lookup.Runs.Read(e.UUID).Failure, "it has ended on "+run.Host.Name+" ("+run.End+")")
	}
	for _, e := range g.Registry.Entries() {
		if failure(e) == "" {
			continue
		}
		tolerate.Log(ctx, "read a guest record again", g.Registry.Reread(ctx, e.Volume.VG, e.UUID)) // otherwise the last known record applies
		if now, _ := g.Registry.Lookup(e.UUID); failure(now) != "" {
			all = append(all, alarm.Down.Raise(alarm.About{Guest: e.Name, Detail: failure(now)}))
		}
	}
	return all
}

// shutDownHere reports whether libvirt on this host has taken the end of a guest's last run for a shutdown.
func (g Guests) shutDownHere(e registration.Entry) bool {
	if e.Guest == nil || e.Guest.Run.Open {
		return false
	}
	return e.Guest.Run.End == registration.EndShutdown && e.Guest.Run.Host.Name == g.Host
}

// downUnregistered judges by the runs on this host, and asks the others whether a guest has run there since.
func (g Guests) downUnregistered(ctx context.Context) (all []*alarm.Problem, _ error) {
	defined, err := g.defined()
	if err != nil {
		return nil, err
	}
	now, err := g.Recent()
	if err != nil {
		return nil, err
	}
	runs := g.Lookup.Runs
	for _, dom := range defined {
		stopped := now.Liveness(dom.UUID, dom.Name) == running.Gone && len(g.Engine.HoldsBy(dom.UUID)) == 0
		_, hasRecord := g.Registry.Lookup(dom.UUID) // until it has been read, only this host's runs can tell
		if dom.Err != nil || !stopped || hasRecord {
			continue
		}
		run := runs.Read(dom.UUID)
		if run.Boot == "" && run.Failure == "" {
			continue
		}
		copies, err := g.Lookup.Everywhere(ctx, lookup.Query{UUID: dom.UUID})
		if err != nil {
			return nil, err
		}
		if own, _ := (lookup.Guest{Copies: copies.Copies}).On(g.Host); own.Running() || runs.Read(dom.UUID) != run { // a hook was at work
			continue
		}
		if slices.ContainsFunc(copies.Copies, func(c lookup.Copy) bool { return c.Host != g.Host && supersedes(c, run) }) {
			tolerate.Log(ctx, "record the end of a run", runs.RecordEnd(dom.UUID)) // the next pass tries again
			continue
		}
		if run.Failure == "" && run.Boot != g.BootID {
			run.Failure = g.Host + " failed or was restarted while the guest was running"
		}
		all = append(all, alarm.Down.Raise(alarm.About{Guest: dom.Name, Detail: cmp.Or(run.Failure, "libvirt has not reported its end")}))
	}
	return all, nil
}

// supersedes reports whether another host runs a guest, or has run it after a run on this one.
func supersedes(c lookup.Copy, run running.Run) bool {
	runsNow := c.Running() && c.State != api.Unknown
	ranLater := c.RunUnreadable == "" && c.LastRun.After(run.Time)
	return runsNow || ranLater
}

// OpenRuns notes the running guests whose start the daemon has not seen, as after an upgrade. Call it before any hook.
func (g Guests) OpenRuns() {
	guests, _ := g.running() //nolint:errcheck // the engine reports that
	for _, guest := range guests {
		//nolint:errcheck // its crash then raises no alarm
		_ = g.Lookup.Runs.Update(guest.UUID, func(run *running.Run) { run.Boot, run.Failure = g.BootID, "" })
	}
}
