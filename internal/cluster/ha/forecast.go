package ha

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
)

// unprotected replaces the state "protected" of a guest that would stay down, or overcommit a host, if its own host failed.
const unprotected = "unprotected"

// Forecast says what the failure of each host would do to its HA guests. The zero value has no guests.
type Forecast struct {
	// Fates are those of the guests of each host, the highest priority first.
	Fates map[string][]Fate
	// Obstacles are the reasons why each host could not restart guests that are allowed on it, whatever memory is free.
	Obstacles map[string][]string
}

// Fate is what would become of one guest.
type Fate struct {
	api.GuestForecast
	UUID string
}

// Fails reports whether the guest is known to be unprotected.
func (f Fate) Fails() bool {
	return f.Outcome == api.OutcomeStaysDown || f.Outcome == api.OutcomeOvercommits
}

// String completes the sentence "if HOST fails, ...".
func (f Fate) String() string {
	switch f.Outcome {
	case api.OutcomeRestarts:
		return fmt.Sprintf("%s restarts %s", f.To, f.Guest)
	case api.OutcomeOvercommits:
		return fmt.Sprintf("%s restarts only by overcommitting %s: %s", f.Guest, f.To, f.Reason)
	case api.OutcomeStaysDown:
		return fmt.Sprintf("no host can restart %s: %s", f.Guest, f.Reason)
	}
	return fmt.Sprintf("it is unknown whether a host can restart %s: %s", f.Guest, f.Reason)
}

// state returns the HA state of the guest while it runs.
func (f Fate) state() string {
	switch {
	case f.Outcome == api.OutcomeRestarts:
		return string(registration.Protected)
	case f.Fails():
		return unprotected
	}
	return api.Unknown
}

// Foresee reads the records again, and makes the forecast.
func Foresee(ctx context.Context, r Records, survey Surveyor) Forecast {
	t := readTables(ctx, r, func(registration.Entry) bool { return true }, true)
	return ask(ctx, r.Entries(), t, survey, nil).forecast()
}

// Glance is Foresee for a periodic pass. It takes the records as this host knows them, which is exact for its own guests.
func Glance(ctx context.Context, r Records, survey Surveyor) Forecast {
	t := readTables(ctx, r, isProtected, false)
	return ask(placement.MayRepeat(ctx), r.Entries(), t, survey, nil).forecast()
}

func (o outlook) forecast() Forecast {
	byHost := map[string][]guest{}
	for _, g := range o.tables.guests(o.entries) {
		if run := g.Guest.Run; g.condition == registration.Protected && run.Wanted && o.concerns(run.Host.Name) {
			byHost[run.Host.Name] = append(byHost[run.Host.Name], g)
		}
	}
	f := Forecast{Fates: map[string][]Fate{}, Obstacles: o.obstacles()}
	for host, own := range byHost {
		f.Fates[host] = o.ifFails(host, own)
	}

	for _, e := range o.entries {
		isUnreadable := e.Err != nil || o.tables[e.Volume.VG] == nil
		if !isProtected(e) || !isUnreadable {
			continue
		}
		fate := api.GuestForecast{Guest: e.Name, Outcome: api.Unknown, Reason: "its record or its lockspace cannot be read"}
		for _, host := range api.SortedSet(append(o.tables.liveHosts(), e.Guest.Run.Host.Name)) { // it may have moved to any
			f.Fates[host] = append(f.Fates[host], Fate{fate, e.UUID})
		}
	}
	return f
}

// obstacles returns Forecast.Obstacles. Each names the guests that it concerns.
func (o outlook) obstacles() map[string][]string {
	type obstacle struct{ host, problem string }
	guests := map[obstacle][]string{}
	for _, g := range o.tables.guests(o.entries) {
		i, isJudged := o.index[g.UUID]
		if !isJudged {
			continue
		}
		for _, host := range g.candidates() {
			fits, hasAnswered := o.answers[host]
			if !hasAnswered || host == g.Guest.Run.Host.Name {
				continue
			}
			for _, problem := range fits[i].Problems {
				key := obstacle{host, api.OneLine(problem)}
				guests[key] = append(guests[key], g.Name)
			}
		}
	}

	byHost := map[string][]string{}
	for key, names := range guests {
		byHost[key.host] = append(byHost[key.host], fmt.Sprintf("cannot restart %s: %s", someOf(names), key.problem))
	}
	for _, texts := range byHost {
		slices.Sort(texts)
	}
	return byHost
}

// someOf lists the first of some guests.
func someOf(names []string) string {
	const most = 5
	slices.Sort(names)
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// byGuest returns the fates by UUID.
func (f Forecast) byGuest() map[string]Fate {
	all := map[string]Fate{}
	for _, fates := range f.Fates {
		for _, fate := range fates {
			all[fate.UUID] = fate
		}
	}
	return all
}

// Takeover returns api.HostCapacity.Takeover, and the reasons unless it is possible.
func (f Forecast) Takeover(host string) (takeover string, reasons []string) {
	var doubts []string
	for _, fate := range f.Fates[host] {
		if fate.Fails() {
			reasons = append(reasons, fate.String())
		} else if fate.Outcome == api.Unknown {
			doubts = append(doubts, fate.String())
		}
	}
	switch {
	case len(f.Fates[host]) == 0:
		return api.TakeoverUnneeded, nil
	case len(reasons) > 0:
		return api.TakeoverIncomplete, append(reasons, doubts...)
	case len(doubts) > 0:
		return api.Unknown, doubts
	}
	return api.TakeoverPossible, nil
}

// Problems returns the alarms about the guests of a host.
func (f Forecast) Problems(host string) (all []*alarm.Problem) {
	for _, kind := range []struct {
		outcome string
		alarm   *alarm.Type
	}{{api.OutcomeStaysDown, alarm.NoTakeover}, {api.OutcomeOvercommits, alarm.TakeoverOvercommits}} {
		fates := slices.DeleteFunc(slices.Clone(f.Fates[host]), func(fate Fate) bool { return fate.Outcome != kind.outcome })
		if len(fates) > 0 {
			all = append(all, kind.alarm.Raise(about(fates)))
		}
	}
	return all
}

// about describes guests with the same outcome by the cause of the first. The title of the alarm names them all.
func about(fates []Fate) alarm.About {
	first := fates[0]
	a := alarm.About{Detail: first.Reason}
	if first.To != "" {
		a.Detail = fmt.Sprintf("%s (%s)", first.To, first.Reason)
	}
	if len(fates) > 1 {
		a.Detail = fmt.Sprintf("in the case of %s, %s", first.Guest, a.Detail)
	}
	for _, fate := range fates {
		a.Objects = append(a.Objects, fate.Guest)
	}
	return a
}

// Audit counts the registered guests, and returns what keeps the forecast from holding and the hosts from restarting guests.
func Audit(ctx context.Context, r Records, survey Surveyor) (registered int, warnings []string) {
	f := Foresee(ctx, r, survey)
	for _, host := range slices.Sorted(maps.Keys(f.Obstacles)) {
		for _, obstacle := range f.Obstacles[host] {
			warnings = append(warnings, host+" "+obstacle)
		}
	}
	for _, host := range slices.Sorted(maps.Keys(f.Fates)) {
		_, reasons := f.Takeover(host)
		for _, reason := range reasons {
			warnings = append(warnings, fmt.Sprintf("if %s fails, %s", host, reason))
		}
	}
	return len(r.Entries()), warnings
}

// Note makes States report the guests that a forecast does not protect. Any goroutine may call it.
func (s *Supervisor) Note(f Forecast) { s.fates.Store(f.byGuest()) }

// stateOf returns the state of a guest for States.
func (s *Supervisor) stateOf(g guest) string {
	fates, _ := s.fates.Load().(map[string]Fate)
	if fate, isForeseen := fates[g.UUID]; isForeseen && g.condition == registration.Protected {
		return fate.state()
	}
	return string(g.condition)
}
