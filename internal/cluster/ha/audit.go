package ha

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
)

// Surveyor asks hosts whether they can run guests.
type Surveyor func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey

// Audit counts the registered guests and returns what would go wrong with them: hosts that ignore registrations or have
// no watchdog, and guests for which the survivors of a host failure have no room.
func Audit(ctx context.Context, r Registry, survey Surveyor) (registered int, warnings []string) {
	entries, hosts := r.Entries(), map[string]error{}
	var protected []registration.Entry
	asked := map[string]bool{}
	for _, e := range entries {
		if !asked[e.Volume.VG] {
			asked[e.Volume.VG] = true
			maps.Copy(hosts, r.Watchdogs(ctx, e.Volume.VG))
		}
		if e.Guest != nil && e.Guest.HA != nil && e.Guest.Run.Open {
			protected = append(protected, e)
		}
	}
	var able []string
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		switch err := hosts[host]; {
		case err == nil:
			able = append(able, host)
		case api.KindOf(err) == api.KindNotFound:
			warnings = append(warnings, host+" runs an older release (0.1.0-dev-595-g553d5dd), which ignores registered definitions and state")
		case len(protected) > 0:
			warnings = append(warnings, fmt.Sprintf("%s cannot restart guests: %v", host, err))
		}
	}
	if len(protected) == 0 {
		return len(entries), warnings
	}
	slices.SortStableFunc(protected, byPriority)
	answers, failed := survey(ctx, able, placementGuests(protected)...), map[string]bool{}
	for _, c := range answers {
		for i, fit := range c.Fits {
			c.Fits[i] = fit.Installing()
		}
	}
	for _, e := range protected {
		if host := e.Guest.Run.Host.Name; !failed[host] {
			failed[host] = true
			warnings = append(warnings, shortfalls(host, protected, answers)...)
		}
	}
	return len(entries), warnings
}

// shortfalls simulates the failure of a host.
func shortfalls(failed string, protected []registration.Entry, answers placement.Survey) (warnings []string) {
	survivors := slices.DeleteFunc(slices.Clone(answers), func(c *placement.Candidate) bool { return c.Host == failed })
	survivors.Reset()
	for i, e := range protected {
		if e.Guest.Run.Host.Name != failed {
			continue
		}
		choice := survivors.Choose(i, e.Guest.HA.Hosts)
		if survivors.Promise(i, choice.Host); choice.Host == "" {
			warnings = append(warnings, fmt.Sprintf("if %s fails, no host can restart %s: %s", failed, e.Name, choice))
		}
	}
	return warnings
}
