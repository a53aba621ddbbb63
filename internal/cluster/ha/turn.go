package ha

import (
	"slices"
	"time"

	"virtlvm/internal/cluster/placement"
)

// newTurn returns the turn of a host in an order, counted from now. step separates the first two hosts.
func newTurn(g guest, host string, order []string, now, step time.Duration) turn {
	run := g.Guest.Run
	first := now + time.Duration(run.Restarts())*backoff
	if run.LastRefusal(host) >= 0 {
		first += min(time.Duration(run.Refusals())*backoff, slowRetry)
	}
	at := first + offset(slices.Index(order, host), len(order), step)
	round := offset(len(order)-1, len(order), step) + stagger
	return turn{at: at, lastResort: at + round, round: round}
}

// offset returns the time from the turn of the first of some hosts to that at a place. The hosts after the second divide one stagger
// among them, so that a round does not grow with the cluster. The locks settle a race between them.
func offset(place, hosts int, step time.Duration) time.Duration {
	if place <= 0 {
		return 0
	}
	return step + stagger*time.Duration(place-1)/time.Duration(hosts-1)
}

// earliest returns the uptime before which a host leaves a guest to the others, although it could run it. The hosts that its groups
// do not prefer come first, then those that it would overcommit, and then those that lack one of its networks or LUNs. promised is
// the memory of the guests that the host is about to start.
func (t turn) earliest(g guest, host string, fit placement.Fit, promised int64, layout placement.Layout) time.Duration {
	// A guest that has crashed only takes back its own memory.
	overcommits := fit.Overcommits(promised) && (host != g.Guest.Run.Host.Name || !g.hasCrashed())
	hasGroup := g.Rules().HasGroup()
	if !overcommits && !hasGroup && !fit.Impaired() {
		return 0
	}
	others := g.alternatives(host)
	crowded := t.lastResort + groupWait
	switch {
	case len(others) == 0:
		return 0
	case fit.Impaired() && overcommits:
		return crowded + uplinkWait + t.round
	case fit.Impaired():
		return crowded + uplinkWait
	case overcommits && hasGroup && g.prefersSome(layout, append(others, host)):
		return crowded + t.round
	case overcommits:
		return t.lastResort
	case g.betterHosts(layout, host, others) > 0:
		return crowded
	}
	return 0
}

// prefersSome reports whether the groups of the guest prefer some of the hosts to others.
func (g guest) prefersSome(layout placement.Layout, hosts []string) bool {
	rules := g.among(layout)
	first := rules.Judge(hosts[0]).Rank()
	return slices.ContainsFunc(hosts[1:], func(host string) bool { return !slices.Equal(rules.Judge(host).Rank(), first) })
}
