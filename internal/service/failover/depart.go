package failover

import (
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
)

const (
	// migrationAttempts is the number of failed migrations after which a guest is restarted instead.
	migrationAttempts = 2
	reachTimeout      = 15 * time.Second
)

// depart advances this host's own departure by one step.
func (a *Agent) depart(ctx context.Context, b *failoverstate.State) error {
	d, stamped := b.Departures[a.Host], failoverstate.Stamp{}
	if d != nil {
		stamped = d.Stamp
		a.Reserve(ctx)
	}
	switch {
	case d == nil:
		return a.ask(ctx, b)
	case d.Phase == failoverstate.Ended:
		return nil
	case d.Phase == failoverstate.Begun:
		return a.carryOut(ctx, d)
	case stamped == failoverstate.Stamp{}:
		return a.updateSame(ctx, a.Host, d, func(_ *failoverstate.State, d *failoverstate.Departure) { d.Stamp = a.stamp() })
	case !a.within(stamped, stampLife), d.Request == "" && len(a.stranded(b)) == 0:
		return a.remove(ctx, a.Host, d)
	case len(d.Offers) > 0:
		return a.begin(ctx, d)
	}
	return nil
}

func (a *Agent) stamp() failoverstate.Stamp {
	return failoverstate.Stamp{Boot: a.BootID, Uptime: a.Uptime()}
}

// within reports whether this host has made a stamp at most a period ago.
func (a *Agent) within(s failoverstate.Stamp, period time.Duration) bool {
	return s.Boot == a.BootID && a.Uptime()-s.Uptime < period
}

// stranded returns the protected guests of this host that are cut off and could run elsewhere, by UUID.
func (a *Agent) stranded(b *failoverstate.State) map[string]*failoverstate.Guest {
	k, all := a.Ports(), map[string]*failoverstate.Guest{}
	if !b.Network {
		return all
	}
	now, _ := a.Recent() //nolint:errcheck // the engine reports that
	for _, e := range k.Registry.Entries() {
		if lost := a.cutOff(e, now); len(lost) > 0 && a.portable(e) {
			all[e.UUID] = &failoverstate.Guest{Name: e.Name, Serial: e.Guest.Run.Serial, Links: lost}
		}
	}
	return all
}

// portable reports whether all data of a guest is on the shared storage.
func (a *Agent) portable(e registration.Entry) bool { return e.Err == nil && a.onSharedStorage(e) }

// onSharedStorage is portable for a record that may have become unreadable.
func (h Local) onSharedStorage(e registration.Entry) bool {
	dom, err := domain.Parse([]byte(e.Guest.Definition.XML))
	return err == nil && h.Ports().Registry.LocalDisk(dom) == ""
}

// ask looks for a host on which the lost networks work.
func (a *Agent) ask(ctx context.Context, b *failoverstate.State) error {
	guests := a.stranded(b)
	if len(guests) == 0 {
		return nil
	}
	a.Reserve(ctx)
	return a.update(ctx, func(b *failoverstate.State) {
		if b.Network && b.Departures[a.Host] == nil {
			b.Departures[a.Host] = &failoverstate.Departure{
				Phase: failoverstate.Asked, Timeout: api.DefaultEvacuationTimeout, Guests: guests, Stamp: a.stamp(),
			}
		}
	})
}

// begin commits this host to a departure. Under the lock, it checks again that the offers are recent and the reasons hold.
func (a *Agent) begin(ctx context.Context, d *failoverstate.Departure) error {
	reachable := map[string]bool{}
	if d.Request == "" {
		reachable = a.reach(ctx, slices.Sorted(maps.Keys(d.Offers)))
	}
	return a.updateSame(ctx, a.Host, d, func(b *failoverstate.State, d *failoverstate.Departure) {
		if !a.within(d.Stamp, stampLife) || len(d.Offers) == 0 {
			return
		}
		if d.Request == "" {
			a.watchLinks(ctx, b)
			d.Guests = a.assign(b, d, reachable)
		}
		d.Phase, d.Stamp, d.Offers = failoverstate.Begun, a.stamp(), nil
	})
}

func (a *Agent) reach(ctx context.Context, names []string) map[string]bool {
	group := hosts.Group{Names: names, Timeout: reachTimeout}
	_, missing := hosts.Ask(ctx, group, a.Ports().Peers, api.CallHello, nil, api.None{})
	reachable := map[string]bool{}
	for _, host := range names {
		reachable[host] = missing.Of(host) == nil
	}
	return reachable
}

// assign selects the guests of this round and their hosts. Those that it leaves out are asked for again.
func (a *Agent) assign(b *failoverstate.State, d *failoverstate.Departure, reachable map[string]bool) map[string]*failoverstate.Guest {
	stranded, chosen, migrations := a.stranded(b), map[string]*failoverstate.Guest{}, 0
	entries := byPriority(a.Ports().Registry.Entries())
	layout := recordedLayout(entries)
	for _, e := range entries {
		g, asked := stranded[e.UUID], d.Guests[e.UUID]
		if g == nil || asked == nil || g.Serial != asked.Serial || !slices.Equal(g.Links, asked.Links) {
			continue
		}
		rules := placement.Rules{Member: placement.MemberOf(e), Layout: layout}
		var best []int64
		for _, host := range slices.Sorted(maps.Keys(d.Offers)) {
			rank := append([]int64{map[bool]int64{false: 1}[reachable[host]]}, rules.Judge(host).Rank()...)
			if slices.Contains(d.Offers[host], e.UUID) && (best == nil || slices.Compare(rank, best) < 0) {
				best, g.To = rank, host
			}
		}
		if g.Migrates = reachable[g.To] && len(a.recentFailures(run{e.UUID, g.Serial})) < migrationAttempts; g.Migrates {
			migrations++
		}
		if g.To != "" && (!g.Migrates || migrations <= api.DefaultParallelMigrations) {
			chosen[e.UUID] = g
			rules.Put(g.To)
			b.Leave(failoverstate.Left{UUID: e.UUID, Host: a.Host, Time: a.Now().UTC()})
		}
	}
	return chosen
}

// recentFailures returns the failed migrations of a run, unless a host that has withdrawn its offer after the last may be
// offering again. That host must then prove itself with a migration.
func (a *Agent) recentFailures(r run) []time.Duration {
	all := a.failures[r]
	if len(all) == 0 || a.Uptime()-all[len(all)-1] > FailedStartLife/2 {
		return nil
	}
	return all
}

// recordedLayout returns the hosts of the guests with placement rules, without reading the storage.
func recordedLayout(entries []registration.Entry) placement.Layout {
	return placement.LayoutOf(entries, func(e registration.Entry) string { return e.Guest.Run.RunsOn() })
}
