package failover

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/libvirt/uplink"
)

// steady is how long a link must have been down before a guest leaves it, and up before a host offers it.
const steady = time.Minute

// links remembers since when each network of the protected guests has been as it is.
type links struct {
	states map[domain.Link]linkState
	parsed map[string][]domain.Link // by document
}

type linkState struct {
	uplink.State
	since time.Duration // uptime
}

// of returns the links of a definition or status file.
func (ls *links) of(doc string, parse func([]byte) (*domain.Domain, error), known map[string][]domain.Link) []domain.Link {
	all, cached := known[doc]
	if !cached {
		if dom, err := parse([]byte(doc)); err == nil { // the engine reports that
			all = dom.Links
		}
	}
	ls.parsed[doc] = all
	return all
}

// watchLinks reads the links that a protected guest uses here, or would use after a restart.
func (a *Agent) watchLinks(ctx context.Context, b *failoverstate.State) {
	before := a.links
	a.links = links{map[domain.Link]linkState{}, map[string][]domain.Link{}}
	if !b.Network {
		return
	}
	k := a.Ports()
	now, _ := a.Recent() //nolint:errcheck // the engine reports that
	var all []domain.Link
	for _, e := range k.Registry.Entries() {
		if e.Guest != nil && e.Guest.HA != nil {
			all = append(all, a.links.of(e.Guest.Definition.XML, domain.Parse, before.parsed)...)
		}
		if a.protectedHere(e) {
			all = append(all, a.links.of(string(now.ByUUID[e.UUID].XML), domain.ParseStatus, before.parsed)...)
		}
	}
	for _, d := range b.Departures {
		for _, g := range d.Guests {
			all = append(all, g.Links...)
		}
	}
	for _, l := range all {
		if _, read := a.links.states[l]; read {
			continue
		}
		s := linkState{k.Uplinks.Of(ctx, l), a.Uptime()}
		if old, known := before.states[l]; known && old.Up == s.Up && old.Down == s.Down && old.Changes == s.Changes {
			s.since = old.since
		}
		a.links.states[l] = s
	}
}

// cutOff returns the links of a protected guest on this host that have been down steadily. A guest that is migrating has none.
func (a *Agent) cutOff(e registration.Entry, now running.Snapshot) []domain.Link {
	g := now.ByUUID[e.UUID]
	if !a.protectedHere(e) || g.Alive != running.Alive || g.State != "running" || migrating(g) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(a.links.parsed[string(g.XML)]), func(l domain.Link) bool {
		s := a.links.states[l]
		return !s.Down || a.Uptime()-s.since < steady
	})
}

func migrating(g running.Guest) bool {
	return g.Job.Async == "migration out" || g.Job.Async == "migration in"
}

// connects reports whether a guest would be better off here: the links that it has lost are up steadily, and no other is down.
func (a *Agent) connects(e registration.Entry, lost []domain.Link) bool {
	unproven := func(l domain.Link) bool { return !a.links.states[l].Up || a.Uptime()-a.links.states[l].since < steady }
	down := func(l domain.Link) bool { return a.links.states[l].Down }
	return !slices.ContainsFunc(lost, unproven) && !slices.ContainsFunc(a.links.parsed[e.Guest.Definition.XML], down)
}
