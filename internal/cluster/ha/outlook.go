package ha

import (
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/san/lease"
)

// surveyTimeout keeps a host that hangs from delaying a listing of the guests for long.
const surveyTimeout = 10 * time.Second

// Surveyor asks hosts whether they can run guests.
type Surveyor func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey

// Records is the part of a Registry that a forecast reads.
type Records interface {
	Entries() []registration.Entry
	Reread(ctx context.Context, vg string, uuids ...string) error
	Hosts(ctx context.Context, vg string) (map[int]lease.Host, error)
}

// readTables reads the host table of each VG that matters, and with reread then its records. A VG for which either fails is absent.
func readTables(ctx context.Context, r Records, matters func(registration.Entry) bool, reread bool) tables {
	all := tables{}
	isRead := map[string]bool{}
	for _, e := range r.Entries() {
		vg := e.Volume.VG
		if isRead[vg] || !matters(e) {
			continue
		}
		isRead[vg] = true

		table, err := r.Hosts(ctx, vg)
		if err == nil && reread {
			err = r.Reread(ctx, vg)
		}
		if err != nil {
			tolerate.Log(ctx, "read the hosts and records of "+vg, err) // its guests are unknown
			continue
		}
		all[vg] = table
	}
	return all
}

func isProtected(e registration.Entry) bool { return e.Guest != nil && e.Guest.HA != nil }

// outlook is what a forecast is made from.
type outlook struct {
	entries []registration.Entry
	tables  tables
	// answers has the verdicts of the hosts that have given them, and silence the reasons of the others.
	answers map[string][]placement.Fit
	silence map[string]string
	loads   map[string]placement.Load // from which the answers have their memory
	index   map[string]int            // of a guest's verdicts, by UUID
	// failing are the only hosts whose failure matters, unless there are none.
	failing []string
}

// concerns reports whether the failure of a host matters.
func (o outlook) concerns(host string) bool {
	return len(o.failing) == 0 || slices.Contains(o.failing, host)
}

// ask has the live hosts judge the HA guests, as they would before a restart. absent are those that are known not to answer. If only
// the failure of some hosts matters, it omits the guests that would go on running.
func ask(ctx context.Context, entries []registration.Entry, t tables, survey Surveyor, absent []string, failing ...string) outlook {
	o := outlook{
		entries: entries, tables: t, answers: map[string][]placement.Fit{}, silence: map[string]string{},
		loads: map[string]placement.Load{}, index: map[string]int{}, failing: failing,
	}
	guests := slices.DeleteFunc(t.guests(entries), func(g guest) bool {
		goesOn := g.stage() == up && !o.concerns(g.Guest.Run.Host.Name)
		return g.stage() == down || goesOn
	})
	if len(guests) == 0 {
		return o
	}
	var asked []placement.Guest
	for i, g := range guests {
		o.index[g.UUID] = i
		asked = append(asked, placement.ForForecast(*g.Entry))
	}
	for _, host := range absent {
		o.silence[host] = "it does not answer"
	}

	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	hosts := slices.DeleteFunc(t.liveHosts(), func(host string) bool { return slices.Contains(absent, host) })
	answers := survey(ctx, hosts, asked...)
	for i, g := range guests {
		answers.CompareSecrets(i, g.Guest.Run)
	}
	for _, c := range answers {
		if c.Silent {
			o.silence[c.Host] = c.Fits[0].Against(0)
			continue
		}
		for i, g := range guests {
			c.Fits[i] = g.verdictOf(c.Host, c.Fits[i])
		}
		o.answers[c.Host] = c.Fits
		o.loads[c.Host] = c.Load
	}
	return o
}

// withLoads returns a copy whose verdicts are those after a change of each host's load.
func (o outlook) withLoads(change func(host string, load placement.Load) placement.Load) outlook {
	answers := map[string][]placement.Fit{}
	for host, fits := range o.answers {
		load := change(host, o.loads[host])
		for _, fit := range fits {
			answers[host] = append(answers[host], load.Apply(fit))
		}
	}
	o.answers = answers
	return o
}

// verdictOf completes the verdict of a host for a restart, before which it may have to install the guest's state.
func (g guest) verdictOf(host string, fit placement.Fit) placement.Fit {
	if g.Guest.StateHost() == host {
		return fit
	}
	return fit.Installing()
}

// liveHosts returns the hosts that may be alive in any lockspace.
func (t tables) liveHosts() []string {
	names := map[string]bool{}
	for _, table := range t {
		for _, h := range table {
			if h.State != model.HostDead && h.State != model.HostFail && h.Name != "" {
				names[h.Name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// without returns the tables after the death of a host, and of those that are failing now.
func (t tables) without(failed string) tables {
	after := tables{}
	for vg, table := range t {
		after[vg] = maps.Clone(table)
		for id, h := range table {
			if h.Name == failed || h.State == model.HostFail {
				h.State = model.HostDead
				after[vg][id] = h
			}
		}
	}
	return after
}

// runningOn returns a copy of an entry whose guest runs on a host.
func (t tables) runningOn(e registration.Entry, host string) registration.Entry {
	record := *e.Guest
	record.Run = registration.Run{Wanted: true, Open: true, Host: registration.Host{Name: host, Watchdog: true}}
	for id, h := range t[e.Volume.VG] {
		if h.Name == host && h.State != model.HostDead {
			record.Run.Host.ID = id
		}
	}
	e.Guest = &record
	return e
}
