package ha

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
)

// Surveyor asks hosts whether they can run guests.
type Surveyor func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey

// Audit counts the registered guests and returns what would go wrong with them: hosts that ignore registrations or have
// no watchdog, and guests for which the survivors of a host failure have no room.
func Audit(ctx context.Context, r Registry, survey Surveyor) (registered int, warnings []string) {
	warnings, shortfalls := Takeover(ctx, r, survey)
	for _, host := range slices.Sorted(maps.Keys(shortfalls)) {
		for _, text := range shortfalls[host] {
			warnings = append(warnings, fmt.Sprintf("if %s fails, %s", host, text))
		}
	}
	return len(r.Entries()), warnings
}

// Stranded is a protected guest that no other host could restart.
type Stranded struct {
	Guest  string
	Choice placement.Choice
}

func (s Stranded) String() string {
	return fmt.Sprintf("no host can restart %s: %s", s.Guest, s.Choice)
}

// Takeover simulates the failure of each host that runs protected guests. shortfalls has an entry for each, which lists the
// guests that would stay down. warnings are about the hosts that cannot restart any guest.
func Takeover(ctx context.Context, r Registry, survey Surveyor) (warnings []string, shortfalls map[string][]Stranded) {
	hosts, asked := map[string]error{}, map[string]bool{}
	for _, e := range r.Entries() {
		if vg := e.Volume.VG; !asked[vg] {
			asked[vg] = true
			maps.Copy(hosts, r.Watchdogs(ctx, vg))
			tolerate.Log(ctx, "read a guest record again", r.Reread(ctx, vg)) // otherwise the last known hosts apply
		}
	}
	var protected []guest
	for _, e := range r.Entries() {
		if e.Guest != nil && e.Guest.HA != nil && e.Guest.Run.Open {
			protected = append(protected, guest{Entry: &e})
		}
	}
	var able []string
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		switch err := hosts[host]; {
		case err == nil:
			able = append(able, host)
		case len(protected) > 0:
			warnings = append(warnings, fmt.Sprintf("%s cannot restart guests: %v", host, err))
		}
	}
	if len(protected) == 0 {
		return warnings, nil
	}
	answers := askForRestarts(ctx, survey, able, byPriority(protected))
	shortfalls = map[string][]Stranded{}
	for _, g := range protected {
		if host := g.Guest.Run.Host.Name; shortfalls[host] == nil {
			shortfalls[host] = stranded(host, protected, answers)
		}
	}
	return warnings, shortfalls
}

// askForRestarts asks hosts whether they could restart guests, whose state they would have to install.
func askForRestarts(ctx context.Context, survey Surveyor, hosts []string, guests []guest) placement.Survey {
	answers := survey(ctx, hosts, placementGuests(guests)...)
	for _, c := range answers {
		for i, fit := range c.Fits {
			c.Fits[i] = fit.Installing()
		}
	}
	return answers
}

// stranded simulates the failure of a host.
func stranded(failed string, protected []guest, answers placement.Survey) []Stranded {
	survivors := slices.DeleteFunc(slices.Clone(answers), func(c *placement.Candidate) bool { return c.Host == failed })
	survivors.Reset()
	all := []Stranded{}
	for i, g := range protected {
		if g.Guest.Run.Host.Name != failed {
			continue
		}
		choice := survivors.Choose(i, g.among(placement.Layout{}))
		if survivors.Promise(i, choice.Host); choice.Host == "" {
			all = append(all, Stranded{g.Name, choice})
		}
	}
	return all
}

// Exposure reports the protected guests of a host that no other could restart. It asks the others only about those guests.
func Exposure(ctx context.Context, r Registry, survey Surveyor, host string) *alarm.Problem {
	elsewhere := func(e registration.Entry) bool {
		return e.Guest == nil || e.Guest.HA == nil || !e.Guest.Run.Open || e.Guest.Run.Host.Name != host
	}
	own := ownGuests{r, slices.DeleteFunc(r.Entries(), elsewhere)}
	warnings, shortfalls := Takeover(ctx, own, func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey {
		return survey(ctx, slices.DeleteFunc(hosts, func(other string) bool { return other == host }), guests...)
	})
	if len(shortfalls[host]) == 0 {
		return nil
	}
	if first := shortfalls[host][0]; len(first.Choice.Hosts) > 0 || len(warnings) == 0 {
		warnings = append(warnings, "for "+first.Guest+": "+first.Choice.String())
	}
	about := alarm.About{Detail: strings.Join(warnings, "; ")}
	for _, s := range shortfalls[host] {
		about.Objects = append(about.Objects, s.Guest)
	}
	return alarm.NoTakeover.Raise(about)
}

// ownGuests is a Registry with only the guests whose records this host holds, so it need not read them again.
type ownGuests struct {
	Registry
	entries []registration.Entry
}

func (o ownGuests) Entries() []registration.Entry                 { return o.entries }
func (ownGuests) Reread(context.Context, string, ...string) error { return nil }
