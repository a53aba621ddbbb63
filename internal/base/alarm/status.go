package alarm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

// AddProblems adds alarms to a status, and their texts to its problems.
func AddProblems(s *api.Status, alarms ...api.Alarm) {
	for _, a := range alarms {
		s.Alarms, s.Problems = append(s.Alarms, a), append(s.Problems, Line(a))
	}
}

// OfFields returns the alarms that the fields of a status imply, unless one of its problems already reports them.
func OfFields(s api.Status) []api.Alarm {
	var all []*Problem
	if s.BreakGlass {
		all = append(all, BreakGlass.Raise(About{}))
	}
	if !s.Ready {
		all = append(all, Starting.Raise(About{}))
	}
	fault := func(t *Type, vg, text string) {
		if text != "ok" && !slices.ContainsFunc(s.Problems, func(problem string) bool { return strings.Contains(problem, text) }) {
			all = append(all, t.Raise(About{VG: vg, Detail: text}))
		}
	}
	fault(Database, "", s.Database)
	fault(Locks, "", s.Lockd)
	if s.Spool.Broken > 0 {
		all = append(all, Spool.Raise(About{Name: strconv.Itoa(s.Spool.Broken), Objects: []string{s.Host}}))
	}
	for _, vg := range s.VGs {
		fault(Stuck, vg.Name, cmp.Or(vg.Stuck, "ok"))
	}
	for _, p := range s.Pending {
		vg, _, _ := strings.Cut(p.Volume, "/")
		all = append(all, Pending.Raise(About{VG: vg, Volume: p.Volume, Detail: p.Reason}))
	}
	return Render(s.Host, all...)
}

// OfChecks reports the checks that have failed or warn.
func OfChecks(reports []api.CheckReport) (all []api.Alarm) {
	for _, report := range reports {
		for _, r := range report.Results {
			if severity := map[string]string{api.CheckFail: critical, api.CheckWarn: warning}[r.State]; severity != "" {
				all = append(all, api.Alarm{
					Key: "check/" + r.ID, Kind: "check", Severity: severity, Hosts: []string{report.Host},
					Title: fmt.Sprintf("check %s (%s)", r.ID, r.Title), Detail: r.Detail, Remedy: r.Fix,
				})
			}
		}
	}
	return all
}

// LacksStorage reports whether the alarms of a host say that it cannot use its storage or its lock manager.
func LacksStorage(host string, alarms []api.Alarm) bool {
	here := About{Host: host}
	return slices.ContainsFunc(alarms, func(a api.Alarm) bool { return a.Key == Unusable.KeyOf(here) || a.Key == Locks.KeyOf(here) })
}
