package ha

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
)

// candidates returns the allowed hosts that may be alive.
func (g guest) candidates() (hosts []string) {
	for _, h := range g.table {
		if h.State != model.HostDead && h.State != model.HostFail && g.Rules().Allows(h.Name) {
			hosts = append(hosts, h.Name)
		}
	}
	slices.Sort(hosts)
	return hosts
}

// mayTry reports whether a host may attempt a restart although its CPU seems unsuitable. It may fail once.
func (g guest) mayTry(host string) bool { return g.Guest.Run.LastRefusal(host) < 0 }

// alternatives returns the other candidates that have not failed to start the guest.
func (g guest) alternatives(host string) []string {
	return slices.DeleteFunc(g.candidates(), func(other string) bool {
		return other == host || g.Guest.Run.LastRefusal(other) >= 0
	})
}

// hasCrashed reports whether the guest has ended on a host that goes on.
func (g guest) hasCrashed() bool {
	run := g.Guest.Run
	byItsHost := []string{registration.EndEvacuated, registration.EndHostFailed, registration.EndHostShutdown}
	return !run.Open && !slices.Contains(byItsHost, run.End)
}

// byPriority sorts guests, the highest priority first.
func byPriority(guests []guest) []guest {
	slices.SortStableFunc(guests, func(a, b guest) int { return cmp.Compare(b.Guest.HA.Priority, a.Guest.HA.Priority) })
	return guests
}

// among returns the placement rules of the guest.
func (g guest) among(layout placement.Layout) placement.Rules {
	return placement.Rules{Member: placement.MemberOf(*g.Entry), Layout: layout}
}

// betterHosts counts the hosts that the guest's groups prefer to one. A host that has given the guest up does not count.
func (g guest) betterHosts(layout placement.Layout, than string, hosts []string) (count int) {
	rules := g.among(layout)
	if !rules.HasGroup() {
		return 0
	}
	here := rules.Judge(than)
	for _, host := range hosts {
		hasGivenUp := g.Guest.Run.End == registration.EndEvacuated && host == g.Guest.Run.Host.Name
		if !hasGivenUp && rules.Judge(host).BetterThan(here) {
			count++
		}
	}
	return count
}

// layout returns the hosts of the guests with placement rules that are known to run, with or without automatic restart.
func (t tables) layout(entries []registration.Entry) placement.Layout {
	return placement.LayoutOf(entries, func(e registration.Entry) string {
		table := t[e.Volume.VG]
		host, _ := e.Guest.Run.Host.In(table)
		if e.Err != nil || table == nil || host.State == model.HostUnknown {
			return ""
		}
		return placement.SurvivingHost(e.Guest.Run, table)
	})
}

// spread assigns guests to hosts, one after the other.
type spread struct {
	layout placement.Layout
	load   map[string]int // guests by host
	total  int
}

// orders returns, by UUID, the order in which the hosts try to restart each guest. Every host computes the same from the
// shared storage, even if some restarts have happened meanwhile: such a guest counts only from its place in the sequence.
func orders(guests []guest, layout placement.Layout) map[string][]string {
	s := spread{layout: layout.Clone(), load: map[string]int{}}
	var affected []guest
	for _, g := range guests {
		switch stage := g.stage(); {
		case stage == down:
			continue
		case stage == up && len(g.Guest.Run.Attempts) == 0:
			s.load[g.Guest.Run.Host.Name]++
		default:
			affected = append(affected, g)
		}
		s.total++
	}
	all := map[string][]string{}
	for _, g := range byPriority(affected) {
		host := g.Guest.Run.Host.Name
		if g.stage() < starting {
			all[g.UUID] = s.order(g)
			host = cmp.Or(all[g.UUID]...)
			s.layout.Put(g.UUID, host)
		}
		s.load[host]++
	}
	return all
}

// order prefers the hosts that have not failed at the guest, then those that are best for its groups, then its last
// host, and then those with the fewest guests. After its own failure, the last host takes only its share. A host that
// has given the guest up comes after all that have not failed. Those that have failed take turns.
func (s spread) order(g guest) []string {
	hosts, run, keys := g.candidates(), g.Guest.Run, map[string]string{}
	evacuated := run.End == registration.EndEvacuated
	crashed := g.hasCrashed()
	for _, host := range hosts {
		failed := run.LastRefusal(host) + 1
		tried := 0
		for _, a := range run.Attempts {
			if a.Host == host && a.Error == "" && crashed {
				tried++
			}
		}
		stays := host == run.Host.Name && (crashed || s.load[host]*len(hosts) < s.total)
		keys[host] = fmt.Sprintf("%04d %t %04d %04d %t %06d %x", failed, evacuated && host == run.Host.Name,
			g.betterHosts(s.layout, host, hosts), tried, !stays, s.load[host], sha256.Sum256([]byte(g.UUID+host)))
	}
	slices.SortFunc(hosts, func(a, b string) int { return cmp.Compare(keys[a], keys[b]) })
	return hosts
}
