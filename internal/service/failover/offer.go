package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
)

// fitting caches which guests this host has room for, while the departures stay the same.
type fitting struct {
	departures string
	guests     map[string]bool // by UUID
}

// updateAcceptances answers the hosts that have lost an uplink. It withdraws an offer that no longer holds.
func (a *Agent) updateAcceptances(ctx context.Context, b *failoverstate.State) (failed error) {
	for _, host := range slices.Sorted(maps.Keys(b.Departures)) {
		d := b.Departures[host]
		if host == a.Host || d.Phase != failoverstate.Asked || d.Request != "" {
			continue
		}
		if slices.Equal(a.acceptable(ctx, b, d), d.Offers[a.Host]) {
			continue
		}
		failed = errors.Join(failed, a.updateSame(ctx, host, d, func(now *failoverstate.State, d *failoverstate.Departure) {
			a.watchLinks(ctx, now) // the lock may have taken long
			offered := a.acceptable(ctx, now, d)
			if delete(d.Offers, a.Host); len(offered) > 0 {
				d.Offers = with(d.Offers, a.Host, offered)
			}
		}))
	}
	return failed
}

func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = value
	return m
}

// acceptable returns the UUIDs of the guests of a departure that this host could run with a working network.
func (a *Agent) acceptable(ctx context.Context, b *failoverstate.State, d *failoverstate.Departure) (uuids []string) {
	for _, uuid := range slices.Sorted(maps.Keys(d.Guests)) {
		if _, ok := a.candidate(b, uuid, d.Guests[uuid]); ok && a.room(ctx, b)[uuid] {
			uuids = append(uuids, uuid)
		}
	}
	return uuids
}

// candidate reports whether this host may take a guest, provided that it fits.
func (a *Agent) candidate(b *failoverstate.State, uuid string, g *failoverstate.Guest) (registration.Entry, bool) {
	e, _ := a.Ports().Registry.Lookup(uuid)
	if e.Guest == nil || e.Guest.HA == nil || e.Err != nil || !e.Rules().Allows(a.Host) {
		return e, false
	}
	if a.FailedToStart(uuid, FailedStartLife) {
		return e, false
	}
	return e, b.Network && !b.HasLeft(uuid, a.Host, a.Now()) && a.connects(e, g.Links)
}

// room divides this host's memory: first among the guests that are already on their way, and then by priority.
func (a *Agent) room(ctx context.Context, b *failoverstate.State) map[string]bool {
	var coming, asking []registration.Entry
	departures := ""
	for _, host := range slices.Sorted(maps.Keys(b.Departures)) {
		d := b.Departures[host]
		for _, uuid := range slices.Sorted(maps.Keys(d.Guests)) {
			switch e, ok := a.candidate(b, uuid, d.Guests[uuid]); {
			case host == a.Host || e.Guest == nil:
			case d.Phase == failoverstate.Begun && d.Guests[uuid].To == a.Host && !a.runsHere(e):
				coming = append(coming, e)
			case d.Phase == failoverstate.Asked && ok:
				asking = append(asking, e)
			}
		}
		departures += identity(host, d) + fmt.Sprintln(len(coming), len(asking))
	}
	if a.fitting.departures != departures {
		a.fitting = fitting{departures, a.fit(ctx, append(coming, byPriority(asking)...))}
	}
	return a.fitting.guests
}

func (a *Agent) fit(ctx context.Context, entries []registration.Entry) map[string]bool {
	if a.Unable(ctx) != nil {
		return nil
	}
	var guests []placement.Guest
	for _, e := range entries {
		g := placement.Registered(e)
		g.Prove = true
		guests = append(guests, g)
	}
	fits, promised := map[string]bool{}, map[placement.Pool]int64{}
	for i, fit := range a.Evaluate(ctx, guests...) {
		if fit.Installing().Against(promised[fit.Pool()]) == "" {
			fits[entries[i].UUID] = true
			promised[fit.Pool()] += fit.Memory
		}
	}
	return fits
}

func byPriority(entries []registration.Entry) []registration.Entry {
	slices.SortStableFunc(entries, func(x, y registration.Entry) int { return cmp.Compare(y.Policy().Priority, x.Policy().Priority) })
	return entries
}
