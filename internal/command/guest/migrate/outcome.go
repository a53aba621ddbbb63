package migrate

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/running"
)

// place is the state of the guest on one host.
type place struct {
	api.GuestAnswer
	migrating bool // libvirt on this host has a migration job
}

// as reports whether the guest is in its expected state: running, or paused if it was paused before.
func (g place) as(p MigrationPlan) bool {
	return g.Present && (g.Runs || p.Paused && g.State == deps.StatePaused) && !g.migrating
}

// query names the guest to other hosts.
func (p MigrationPlan) query() api.GuestQuery {
	if p.UUID == "" {
		return api.GuestQuery{Name: p.Guest}
	}
	return api.GuestQuery{UUID: p.UUID}
}

// Judge locates the guest on the source or the destination, or else on any host.
func (k Migration) Judge(ctx context.Context, p MigrationPlan) (command.Verdict, error) {
	from, fromErr := k.ask(ctx, p.From, p.query())
	to, toErr := k.ask(ctx, p.To, p.query())
	switch {
	case fromErr == nil && from.migrating:
		return deps.NotYet("libvirt is still migrating %s", p.Guest), nil
	case fromErr == nil && toErr == nil && from.Present && to.Present:
		return deps.NotYet("%s has a QEMU process on both %s (%s) and %s (%s)", p.Guest, p.From, from.State, p.To, to.State), nil
	case fromErr == nil && toErr == nil && to.as(p):
		return deps.Done("%s is running on %s", p.Guest, p.To), nil
	case fromErr == nil && toErr == nil && from.as(p):
		return deps.NotDone("%s is still on %s", p.Guest, p.From), nil
	case fromErr == nil && from.as(p) && k.exclusive(ctx, p):
		// The destination is unreachable, but the exclusive locks rule it out.
		return deps.NotDone("%s is still on %s, which holds its volumes exclusively", p.Guest, p.From), nil
	case fromErr == nil && from.Present:
		return deps.NotYet("%s is %s on %s", p.Guest, from.State, p.From), nil
	case fromErr == nil && toErr == nil && to.Present:
		return deps.NotYet("%s is %s on %s", p.Guest, to.State, p.To), nil
	}
	return k.search(ctx, p)
}

// ask queries the state of the guest on one host.
func (k Migration) ask(ctx context.Context, host string, q api.GuestQuery) (place, error) {
	if host == k.Host {
		return k.here(q)
	}
	there, err := api.CallGuest.Do(ctx, k.Peers, host, q)
	return place{GuestAnswer: there}, err
}

func (k Migration) here(q api.GuestQuery) (place, error) {
	snap, err := k.Guests.Observe()
	if err != nil {
		return place{}, err
	}
	for uuid, g := range snap.ByUUID {
		if q.UUID == "" && g.Name == q.Name {
			q.UUID = uuid
		}
	}
	g, listed := snap.ByUUID[q.UUID]
	switch snap.Liveness(q.UUID, q.Name) {
	case running.Gone:
		return place{GuestAnswer: api.GuestAnswer{State: "gone"}}, nil
	case running.Alive:
		if listed {
			return place{api.GuestAnswer{Present: true, State: g.State, Runs: g.State == deps.StateRunning}, g.Job.Async == deps.JobOut || g.Job.Async == deps.JobIn}, nil
		}
	case running.Unknown:
	}
	return place{}, deps.Undetermined("cannot determine whether the guest is running on %s", k.Host)
}

// exclusive reports whether this host is the source and holds all writable volumes of the guest exclusively.
func (k Migration) exclusive(ctx context.Context, p MigrationPlan) bool {
	if p.From != k.Host {
		return false
	}
	all := 0
	for _, h := range k.Engine.HoldsBy(p.UUID) {
		if h.Mode != model.ModeEX {
			continue
		}
		a, err := k.Engine.StateOf(ctx, deps.VolumeOf(h))
		if err != nil || h.Phase != model.PhaseHeld || !a.Is(model.ModeEX) {
			return false
		}
		all++
	}
	return all > 0
}

// search queries every live host. It includes the source and the destination unless they are known to be powered off,
// because liveness is unknown without lvmlockd. An unreachable host may be running the guest, and so may a member of
// an unreadable lockspace.
func (k Migration) search(ctx context.Context, p MigrationPlan) (command.Verdict, error) {
	live, unread := k.Engine.LiveHosts(ctx, p.VGs...)
	if unread != nil && len(live) == 0 {
		return command.Verdict{}, deps.Undetermined("cannot determine which hosts are alive: %v", unread)
	}
	for _, host := range []string{p.From, p.To} {
		if !slices.Contains(live, host) && !k.Engine.Off(ctx, host) {
			live = append(live, host)
		}
	}
	found, at := "", place{}
	for _, host := range live {
		g, err := k.ask(ctx, host, p.query())
		if err != nil {
			return deps.NotYet("%s may be up, but did not report whether %s is running there: %v", host, p.Guest, err), nil
		}
		if !g.Present {
			continue
		}
		if found != "" {
			return deps.NotYet("%s has a QEMU process on both %s and %s", p.Guest, found, host), nil
		}
		found, at = host, g
	}
	switch {
	case found == "" && unread != nil:
		return deps.NotYet("%s is not running on %s, but the list of hosts is incomplete: %v", p.Guest, strings.Join(live, ", "), unread), nil
	case found == "":
		return deps.NotDone("%s has stopped: it is not running on any host", p.Guest), nil
	case !at.as(p):
		return deps.NotYet("%s is %s on %s", p.Guest, at.State, found), nil
	case found == p.To:
		return deps.Done("%s is running on %s", p.Guest, p.To), nil
	}
	return deps.NotDone("%s is running on %s", p.Guest, found), nil
}
