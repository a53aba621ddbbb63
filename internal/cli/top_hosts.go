package cli

import (
	"cmp"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/rates"
)

// States of a rankedHost.
const (
	rankedUp      = "up"
	rankedSilent  = "silent"
	rankedDown    = "down"
	rankedUnknown = "unknown" // the lockspaces cannot be read
)

// rankedHost is the load of a host. A figure that is unknown is nil. The units are those of a guest's figures.
type rankedHost struct {
	Name        string   `json:"name"`
	State       string   `json:"state"`
	Guests      *float64 `json:"guests,omitempty"` // all that run on it, also those that are not selected
	CPUs        *float64 `json:"cpus,omitempty"`
	CPU         *float64 `json:"cpu,omitempty"`
	Memory      *float64 `json:"memory,omitempty"` // in use
	MemoryTotal *float64 `json:"memory_total,omitempty"`
	Read        *float64 `json:"read,omitempty"`
	Written     *float64 `json:"written,omitempty"`
	Received    *float64 `json:"received,omitempty"`
	Sent        *float64 `json:"sent,omitempty"`
	Problem     string   `json:"problem,omitempty"` // why figures are missing
}

// rankHosts returns all hosts by name. A sample has only those that are up, so peers supplies the others.
func rankHosts(before, after []api.HostLoad, peers api.Peers) []rankedHost {
	earlier := map[string]api.HostLoad{}
	for _, load := range before {
		earlier[load.Host] = load
	}
	all := []rankedHost{}
	for _, load := range after {
		all = append(all, compareHostSamples(earlier[load.Host], load))
	}

	absent := rankedHost{State: rankedDown}
	if peers.Problem != "" {
		absent = rankedHost{State: rankedUnknown, Problem: peers.Problem}
	}
	for _, name := range peers.Known {
		if !slices.ContainsFunc(all, func(h rankedHost) bool { return h.Name == name }) {
			absent.Name = name
			all = append(all, absent)
		}
	}
	slices.SortFunc(all, func(a, b rankedHost) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func compareHostSamples(before, after api.HostLoad) rankedHost {
	if after.Time.IsZero() {
		return rankedHost{Name: after.Host, State: rankedSilent, Problem: after.Problem}
	}
	load := rates.Between(timedCounters(before), timedCounters(after))
	h := rankedHost{
		Name: after.Host, State: rankedUp, Guests: new(float64(len(after.Guests))), Problem: cmp.Or(after.Problem, before.Problem),
		CPU: load.CPU, Read: load.Read, Written: load.Written, Received: load.Received, Sent: load.Sent,
	}
	if after.CPUs > 0 {
		h.CPUs = new(float64(after.CPUs))
	}
	if after.Memory > 0 {
		h.Memory = new(float64(after.MemoryUsed))
		h.MemoryTotal = new(float64(after.Memory))
	}
	return h
}

// timedCounters returns the counters of a host with the time of their sample, as those of a guest have it.
func timedCounters(load api.HostLoad) api.LoadCounters {
	if load.Counters == nil {
		return api.LoadCounters{}
	}
	counters := *load.Counters
	counters.Time = load.Time
	return counters
}

func (p *program) rankedHosts(hosts []rankedHost) error {
	return p.table("HOST|STATE|GUESTS|CPUS?|CPU|MEM|TOTAL|READ|WRITE|IN?|OUT?", collect(hosts, rankedHost.cells))
}

func (h rankedHost) cells() []string {
	absent := ""
	if h.Problem != "" {
		absent = unknownCell
	}
	figure := figuresOr(absent)
	return []string{
		h.Name, h.State, figure(h.Guests, roundCount), figure(h.CPUs, roundCount), figure(h.CPU, busyShare),
		figure(h.Memory, roundBytes), figure(h.MemoryTotal, roundBytes), figure(h.Read, roundBytes), figure(h.Written, roundBytes),
		figure(h.Received, roundBytes), figure(h.Sent, roundBytes),
	}
}
