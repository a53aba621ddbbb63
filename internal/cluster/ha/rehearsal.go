package ha

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
)

// rehearsal plays the restarts after the failure of one host, with the order, the turns and the verdicts of the supervisors. It
// assumes that all hosts notice the failure at the same time, and that each restarted guest uses all of its memory.
type rehearsal struct {
	outlook
	guests   []guest
	layout   placement.Layout
	promised map[pool]int64 // bytes

	fates    map[string]api.GuestForecast // by UUID
	refusals map[string][]string          // by UUID, with the name of each host
	isOpen   map[string]bool              // by UUID: a host that has not answered may restart the guest
}

// pool is one kind of memory on a host.
type pool struct {
	host string
	placement.Pool
}

// attempt is the turn of one host at one guest.
type attempt struct {
	turn
	host  string
	guest int // in rehearsal.guests
}

// ifFails returns the fates of a host's guests, the highest priority first.
func (o outlook) ifFails(failed string, own []guest) []Fate {
	o.tables = o.tables.without(failed)
	r := rehearsal{
		outlook: o, guests: byPriority(o.tables.guests(o.entries)), layout: o.tables.layout(o.entries), promised: map[pool]int64{},
		fates: map[string]api.GuestForecast{}, refusals: map[string][]string{}, isOpen: map[string]bool{},
	}
	var due []int
	for i, g := range r.guests {
		if _, isJudged := o.index[g.UUID]; isJudged && g.condition == registration.Due {
			due = append(due, i)
		}
	}
	for len(due) > 0 {
		priority := r.guests[due[0]].Guest.HA.Priority
		count := slices.IndexFunc(due, func(i int) bool { return r.guests[i].Guest.HA.Priority != priority })
		if count < 0 {
			count = len(due)
		}
		r.restart(due[:count])
		due = due[count:]
	}

	var all []Fate
	for _, g := range byPriority(own) {
		all = append(all, Fate{GuestForecast: r.fateOf(g), UUID: g.UUID})
	}
	return all
}

// restart plays the turns at the guests of one priority.
func (r *rehearsal) restart(class []int) {
	order := orders(r.guests, r.layout)
	var attempts []attempt
	for _, i := range class {
		g := r.guests[i]
		for _, host := range order[g.UUID] {
			attempts = append(attempts, attempt{newTurn(g, host, order[g.UUID], 0, stagger), host, i})
		}
	}
	slices.SortStableFunc(attempts, func(a, b attempt) int { return cmp.Compare(a.host, b.host) })

	for len(attempts) > 0 {
		now := slices.MinFunc(attempts, func(a, b attempt) int { return cmp.Compare(a.at, b.at) }).at
		var later []attempt
		for _, a := range attempts {
			if r.guests[a.guest].condition != registration.Due {
				continue
			}
			if a.at == now {
				a.at = r.try(a, now)
			}
			if a.at > now {
				later = append(later, a)
			}
		}
		attempts = later
	}
}

// try makes an attempt. It returns the time at which the host tries again, or now if it does not.
func (r *rehearsal) try(a attempt, now time.Duration) time.Duration {
	g := r.guests[a.guest]
	refuse := func(why string) time.Duration {
		r.refusals[g.UUID] = append(r.refusals[g.UUID], fmt.Sprintf("%s (%s)", a.host, why))
		return now
	}
	fits, hasAnswered := r.answers[a.host]
	if !hasAnswered {
		r.isOpen[g.UUID] = true
		return refuse(r.silence[a.host])
	}

	fit := fits[r.index[g.UUID]]
	memory := pool{a.host, fit.Pool()}
	promised := r.promised[memory]
	if against := fit.Against(promised); against != "" {
		return refuse(against)
	}
	earliest := a.earliest(g, a.host, fit, promised, r.layout)
	if earliest > now && g.Rules().HasGroup() { // the restart of another member can end the wait
		return min(now+backoff, earliest)
	}
	if earliest > now {
		return earliest
	}

	r.fates[g.UUID] = restarted(g, a.host, fit, promised)
	r.promised[memory] += fit.Memory
	r.layout.Put(g.UUID, a.host)
	entry := r.tables.runningOn(*g.Entry, a.host)
	entry.Guest.Run.Attempts = []registration.Attempt{{Host: a.host}}
	r.guests[a.guest] = guest{&entry, g.table, registration.Protected}
	return now
}

func restarted(g guest, host string, fit placement.Fit, promised int64) api.GuestForecast {
	fate := api.GuestForecast{Guest: g.Name, Outcome: api.OutcomeRestarts, To: host}
	switch {
	case fit.Overcommits(promised):
		fate.Outcome = api.OutcomeOvercommits
		fate.Reason = fit.Overcommit(promised)
	case fit.Doubt != "":
		fate.Outcome = api.Unknown
		fate.Reason = fmt.Sprintf("%s (%s)", host, fit.Doubt)
	}
	return fate
}

// fateOf concludes the rehearsal for a guest as it was before the failure.
func (r *rehearsal) fateOf(g guest) api.GuestForecast {
	fate, runs := r.fates[g.UUID]
	refusals := strings.Join(slices.Sorted(slices.Values(r.refusals[g.UUID])), ", ")
	if fate.Outcome != api.OutcomeRestarts && r.isOpen[g.UUID] {
		return api.GuestForecast{Guest: g.Name, Outcome: api.Unknown, Reason: refusals}
	}
	if runs {
		return fate
	}

	fate = api.GuestForecast{Guest: g.Name, Outcome: api.OutcomeStaysDown}
	switch g.Guest.Condition(r.tables[g.Volume.VG]) {
	case registration.Unsafe:
		fate.Reason = g.Guest.Run.Host.Name + " has no watchdog, so only a crash of QEMU or a reboot is covered"
	case registration.Failed:
		fate.Reason = "it has no restarts left until it has run for ten minutes"
	default:
		fate.Reason = cmp.Or(refusals, "no other allowed host is alive")
	}
	return fate
}
