package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// tolerance is the difference between the loads of two hosts, relative to the mean, that justifies no migration.
const tolerance = 0.2

// Move is a migration of a balance.
type Move struct {
	Resident
	From, To, Reason string
}

// pan is a host during a balance.
type pan struct {
	name       string
	used, size float64
	load       Load // departures free nothing in it, so that the moves can run in any order
	drained    bool
	// spare is by how much its guests are below the limit of normal memory, in bytes.
	spare int64
}

func (p *pan) share() float64 { return p.used / p.size }

// weight is a running guest.
type weight struct {
	Resident
	rules Rules
	on    *pan
	moved bool
}

// step moves one guest, or members of one keep-together group, to a host.
type step struct {
	guests []*weight
	to     *pan
	// mended is by how much it reduces the breaches of the allowed hosts, of keep-together groups and of keep-apart groups.
	mended [3]int
	// gain is by how much it reduces the variance of the load.
	gain float64
}

// balancer is the state of a Balance.
type balancer struct {
	pans     []*pan
	units    [][]*weight // the guests that move as one
	gap      float64     // the difference between two shares that justifies no migration
	possible func(uuid, to string) bool
}

// Balance plans the migrations that mend broken placement rules, and even out the share of each host's memory that guests have.
// It takes the most effective step each time, and moves a guest at most once. A drained host receives no guest, and gives one up
// only for a rule. possible rules out a move. The layout of the rules ends up with the new hosts.
func Balance(loads []Load, rules func(uuid string) Rules, possible func(uuid, to string) bool) []Move {
	b := balancer{possible: possible}
	var whole pan
	var weights []*weight
	for _, l := range loads {
		p := &pan{
			name: l.Host, used: float64(l.Assigned()), size: float64(cmp.Or(l.Total, l.Free+l.Assigned(), 1)),
			load: l, drained: l.Drained, spare: l.Fit(Resident{}).spare(0),
		}
		for _, g := range l.Guests {
			weights = append(weights, &weight{Resident: g, rules: rules(g.UUID), on: p})
		}
		if !p.drained {
			b.pans = append(b.pans, p)
			whole.used += p.used
			whole.size += p.size
		}
	}
	b.units = unitsOf(weights)
	b.gap = tolerance * whole.share()

	var moves []Move
	for best := b.bestStep(); best.to != nil; best = b.bestStep() {
		moves = append(moves, best.take()...)
	}
	return moves
}

// unitsOf returns each keep-together group and each other guest. A member on a host that it is not allowed on may also move alone.
func unitsOf(weights []*weight) [][]*weight {
	var units [][]*weight
	position := map[string]int{}
	for _, w := range weights {
		group := w.rules.Together
		if at, begun := position[group]; begun && group != "" {
			units[at] = append(units[at], w)
		} else {
			position[group] = len(units)
			units = append(units, []*weight{w})
		}
		if group != "" && !w.rules.Allows(w.on.name) {
			units = append(units, []*weight{w})
		}
	}
	return units
}

// bestStep prefers the step that mends the most, and then the one with the highest gain. It is zero if no step is useful.
func (b balancer) bestStep() step {
	best := step{gain: 1} // a byte, above any rounding error
	for _, unit := range b.units {
		for _, to := range b.pans {
			s := step{to: to, guests: slices.DeleteFunc(slices.Clone(unit), func(w *weight) bool { return w.on == to })}
			if len(s.guests) == 0 || !b.allows(s) {
				continue
			}
			s.evaluate()
			isBetter := cmp.Or(slices.Compare(s.mended[:], best.mended[:]), cmp.Compare(s.gain, best.gain)) > 0
			if isBetter && (s.mended != [3]int{} || b.evensOut(s)) {
				best = s
			}
		}
	}
	return best
}

func (b balancer) allows(s step) bool {
	needed := map[Pool]int64{}
	for _, w := range s.guests {
		pool := s.to.load.poolOf(w.Resident)
		needed[pool] += w.Memory
		fits := needed[pool] <= s.to.load.room(pool).Free
		isForced := w.on.spare < 0 || w.rules.Judge(w.on.name).Forbidden
		overcommits := !w.Huge && needed[pool] > s.to.spare && !isForced
		if w.moved || !fits || overcommits || w.rules.Judge(s.to.name).Forbidden || !b.possible(w.UUID, s.to.name) {
			return false
		}
	}
	return true
}

// evensOut is false for a step that only swaps the roles of two nearly equal hosts.
func (b balancer) evensOut(s step) bool {
	from := s.guests[0].on
	shareAfter := s.to.used / s.to.size
	for _, w := range s.guests {
		shareAfter += float64(w.Memory) / s.to.size
	}
	differ := from.share()-s.to.share() > b.gap
	return !from.drained && differ && shareAfter < from.share()*(1-tolerance/10)
}

// evaluate sets mended and gain. It tries the moves one after the other, and undoes them.
func (s *step) evaluate() {
	shifted := map[*pan]float64{}
	for _, w := range s.guests {
		before := w.rules.Judge(w.on.name)
		after := w.rules.Judge(s.to.name)
		if before.Forbidden {
			s.mended[0]++
		}
		s.mended[1] += len(after.Joined) - len(before.Joined)
		s.mended[2] += len(before.Beside) - len(after.Beside)
		w.rules.Put(s.to.name)

		m := float64(w.Memory)
		s.gain += m * ((2*(w.on.used+shifted[w.on])-m)/w.on.size - (2*(s.to.used+shifted[s.to])+m)/s.to.size)
		shifted[w.on] -= m
		shifted[s.to] += m
	}
	for _, w := range s.guests {
		w.rules.Put(w.on.name)
	}
}

// take applies the step, and returns its moves.
func (s step) take() []Move {
	var moves []Move
	for _, w := range s.guests {
		moves = append(moves, Move{Resident: w.Resident, From: w.on.name, To: s.to.name, Reason: s.reason(w)})
	}
	for _, w := range s.guests {
		w.on.used -= float64(w.Memory)
		s.to.used += float64(w.Memory)
		s.to.load = s.to.load.With(w.Resident)
		if !w.Huge {
			w.on.spare += w.Memory
			s.to.spare -= w.Memory
		}
		w.on = s.to
		w.moved = true
		w.rules.Put(s.to.name)
	}
	return moves
}

func (s step) reason(w *weight) string {
	before := w.rules.Judge(w.on.name)
	switch {
	case before.Forbidden:
		return w.on.name + " is not one of its allowed hosts"
	case len(before.Beside) > len(w.rules.Judge(s.to.name).Beside):
		return fmt.Sprintf("it shares %s with %s of keep-apart group %s", w.on.name, strings.Join(before.Beside, " and "), w.rules.Apart)
	case s.mended != [3]int{}:
		return "it belongs with keep-together group " + w.rules.Together
	}
	return fmt.Sprintf("guests have %.0f%% of the memory of %s, and %.0f%% of that of %s",
		100*w.on.share(), w.on.name, 100*s.to.share(), s.to.name)
}
