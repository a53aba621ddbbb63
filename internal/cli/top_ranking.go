package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/rates"
)

// problemOneSample is the only reason for missing figures that no host gives.
const problemOneSample = "it has been measured only once on this host, as after a start or migration"

// loadRanking is the JSON of `top`.
type loadRanking struct {
	Guests []rankedGuest `json:"guests"`
	Hosts  []rankedHost  `json:"hosts"`
	Gaps   []loadGap     `json:"gaps,omitempty"`
}

type rankedGuest struct {
	Name string   `json:"name"`
	UUID string   `json:"uuid"`
	Host string   `json:"host"`
	Tags []string `json:"tags,omitempty"`
	rates.Guest
	Problem string `json:"problem,omitempty"` // why figures are missing
}

// loadGap says why figures of some guests are missing. Without guests, it concerns the host, whose guests may not be listed at all.
type loadGap struct {
	Host    string   `json:"host"`
	Guests  []string `json:"guests,omitempty"`
	Problem string   `json:"problem"`
}

func (g loadGap) String() string {
	if len(g.Guests) == 0 {
		return fmt.Sprintf("the load of %s is incomplete: %s", g.Host, g.Problem)
	}
	return fmt.Sprintf("the load of %s on %s is incomplete: %s", list(g.Guests), g.Host, g.Problem)
}

// guestSample is the counters of a guest, with their origin.
type guestSample struct {
	api.LoadCounters
	host string
}

// guestSamples returns the guests by UUID. One that has migrated during the sample counts where it was read last.
func guestSamples(hosts []api.HostLoad) map[string]guestSample {
	all := map[string]guestSample{}
	for _, host := range hosts {
		for uuid, counters := range host.Guests {
			s := guestSample{LoadCounters: counters, host: host.Host}
			if other, isListed := all[uuid]; !isListed || s.Time.After(other.Time) {
				all[uuid] = s
			}
		}
	}
	return all
}

// rank returns the selected guests of the later sample, by name, and all that is missing.
func rank(before, after []api.HostLoad, selected func(api.ClusterGuest) bool) loadRanking {
	ranking := loadRanking{Guests: []rankedGuest{}}
	for _, host := range after {
		if host.Problem != "" {
			ranking.Gaps = append(ranking.Gaps, loadGap{Host: host.Host, Problem: host.Problem})
		}
	}

	earlier := guestSamples(before)
	later := guestSamples(after)
	byName := func(a, b string) int { return cmp.Compare(later[a].Name, later[b].Name) }
	for _, uuid := range slices.SortedFunc(maps.Keys(later), byName) {
		g := compareSamples(uuid, earlier[uuid], later[uuid])
		if !selected(api.ClusterGuest{Name: g.Name, Host: g.Host, Tags: g.Tags}) {
			continue
		}
		ranking.Guests = append(ranking.Guests, g)
		if g.Problem != "" {
			ranking.addGap(g)
		}
	}
	return ranking
}

func compareSamples(uuid string, before, after guestSample) rankedGuest {
	if before.host != after.host {
		before = guestSample{}
	}
	g := rankedGuest{Name: after.Name, UUID: uuid, Host: after.host, Tags: after.Tags}
	g.Guest = rates.Between(before.LoadCounters, after.LoadCounters)
	g.Problem = cmp.Or(after.Problem, before.Problem)
	if g.Problem == "" && !rates.Comparable(before.LoadCounters, after.LoadCounters) {
		g.Problem = problemOneSample
	}
	return g
}

// addGap joins the guests of a host that have the same problem.
func (r *loadRanking) addGap(g rankedGuest) {
	i := slices.IndexFunc(r.Gaps, func(gap loadGap) bool { return gap.Host == g.Host && gap.Problem == g.Problem })
	if i < 0 {
		i = len(r.Gaps)
		r.Gaps = append(r.Gaps, loadGap{Host: g.Host, Problem: g.Problem})
	}
	r.Gaps[i].Guests = append(r.Gaps[i].Guests, g.Name)
}
