package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// tolerance is the difference between the loads of two hosts, relative to the mean, that justifies no migration.
const tolerance = 0.2

// Load is the memory of a host and the guests that run there.
type Load struct {
	Host string `json:"host"`
	Memory
	Drained bool       `json:"drained,omitempty"`
	Guests  []Resident `json:"guests"`
}

// Resident is a running guest.
type Resident struct {
	Name   string `json:"name"`
	UUID   string `json:"uuid"`
	Memory int64  `json:"memory"`
	Huge   bool   `json:"huge,omitempty"`
}

// Assigned returns the memory of the guests.
func (l Load) Assigned() (sum int64) {
	for _, g := range l.Guests {
		sum += g.Memory
	}
	return sum
}

// Move is a migration of a balance.
type Move struct {
	Resident
	From, To, Reason string
}

// pan is a host during a balance.
type pan struct {
	name       string
	used, size float64
	free       map[bool]int64 // by Resident.Huge; departures add nothing, so that the moves can run in any order
}

func (p *pan) share() float64 { return p.used / p.size }

// weight is a guest that has not moved yet.
type weight struct {
	Resident
	Rules
	on *pan
}

// Balance plans the migrations that separate keep-apart groups and even out the share of each host's memory that guests
// have. It takes the most effective move each time, and moves a guest at most once. possible rules out a move. The
// Groups of the rules end up with the new hosts.
func Balance(loads []Load, rules func(uuid string) Rules, possible func(uuid, to string) bool) (moves []Move) {
	var pans []*pan
	var weights []weight
	var whole pan
	for _, l := range loads {
		p := &pan{l.Host, float64(l.Assigned()), float64(cmp.Or(l.Total, l.Free+l.Assigned(), 1)), map[bool]int64{false: l.Free, true: l.FreeHuge}}
		pans, whole.used, whole.size = append(pans, p), whole.used+p.used, whole.size+p.size
		for _, g := range l.Guests {
			weights = append(weights, weight{g, rules(g.UUID), p})
		}
	}
	for {
		i, to := bestMove(weights, pans, tolerance*whole.share(), possible)
		if to == nil {
			return moves
		}
		w := weights[i]
		reason := fmt.Sprintf("guests have %.0f%% of the memory of %s, and %.0f%% of that of %s", 100*w.on.share(), w.on.name, 100*to.share(), to.name)
		if others := w.Beside(w.on.name); len(others) > len(w.Beside(to.name)) {
			reason = fmt.Sprintf("it shares %s with %s of keep-apart group %s", w.on.name, strings.Join(others, " and "), w.Group)
		}
		moves = append(moves, Move{w.Resident, w.on.name, to.name, reason})
		w.on.used, to.used, to.free[w.Huge] = w.on.used-float64(w.Memory), to.used+float64(w.Memory), to.free[w.Huge]-w.Memory
		w.Put(to.name)
		weights = slices.Delete(weights, i, i+1)
	}
}

// bestMove prefers the move that separates the most guests, and then the one that most reduces the variance of the load.
func bestMove(weights []weight, pans []*pan, gap float64, possible func(uuid, to string) bool) (index int, best *pan) {
	mostSeparated, mostGain := 0, 1.0 // a byte, above any rounding error
	for i, w := range weights {
		m := float64(w.Memory)
		for _, to := range pans {
			separated := len(w.Beside(w.on.name)) - len(w.Beside(to.name))
			gain := m * ((2*w.on.used-m)/w.on.size - (2*to.used+m)/to.size)
			// A move that only swaps the roles of two nearly equal hosts achieves nothing.
			useful := separated > 0 || w.on.share()-to.share() > gap && (to.used+m)/to.size < w.on.share()*(1-tolerance/10)
			if useful && cmp.Or(cmp.Compare(separated, mostSeparated), cmp.Compare(gain, mostGain)) > 0 &&
				to.free[w.Huge] >= w.Memory && w.Allows(to.name) && possible(w.UUID, to.name) {
				index, best, mostSeparated, mostGain = i, to, separated, gain
			}
		}
	}
	return index, best
}
