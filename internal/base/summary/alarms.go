// Package summary derives alarms and display texts from the responses of the API. The daemon serves them, and the CLI
// derives them itself only for an older daemon.
package summary

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// KindProblem is the kind of the alarms that `virtlvm status` lists as problems.
const KindProblem = "problem"

const diagnose = "run 'virtlvm check'"

func critical(kind, title, detail, remedy string, hosts ...string) api.Alarm {
	return api.Alarm{Kind: kind, Severity: api.SeverityCritical, Title: title, Detail: detail, Remedy: remedy, Hosts: hosts}
}

func warning(kind, title, detail, remedy string, hosts ...string) api.Alarm {
	a := critical(kind, title, detail, remedy, hosts...)
	a.Severity = api.SeverityWarning
	return a
}

// Undetermined is the alarm for a source of alarms that has failed.
func Undetermined(what string, err error) api.Alarm {
	return warning(api.Unknown, what+" cannot be determined", err.Error(), diagnose)
}

// OfStatus returns the alarms of one host.
func OfStatus(s api.Status) (all []api.Alarm) {
	add := func(applies bool, a api.Alarm) {
		if a.Hosts = []string{s.Host}; applies {
			all = append(all, a)
		}
	}
	fault := func(subject, text, remedy string) {
		listed := slices.ContainsFunc(s.Problems, func(problem string) bool { return strings.Contains(problem, text) })
		add(text != "ok" && !listed, critical(KindProblem, subject+": "+text, "", remedy))
	}
	add(s.BreakGlass, critical("break-glass", "guests start without protection", "", "remove the break-glass file when the emergency is over"))
	add(!s.Ready, warning(KindProblem, "daemon: the initial scan of guests and volumes has not finished", "", ""))
	fault("database", s.Database, "")
	fault("locks", s.Lockd, diagnose)
	add(s.Spool.Broken > 0, warning(KindProblem, fmt.Sprintf("spool: unreadable hook events (%d)", s.Spool.Broken), "", diagnose))
	for _, vg := range s.VGs {
		fault("volume group "+vg.Name, cmp.Or(vg.Stuck, "ok"), "check the paths to the SAN")
	}
	for _, problem := range s.Problems {
		title, detail, _ := strings.Cut(problem, "; ")
		add(true, critical(KindProblem, title, detail, ""))
	}
	for _, p := range s.Pending {
		add(true, warning("pending", p.Volume+" is not in its required lock mode", p.Reason, "virtlvmd retries; if this lasts, run 'virtlvm lock show "+p.Volume+"'"))
	}
	return all
}

// OfHosts reports the hosts that have failed or do not respond.
func OfHosts(hosts []api.Host) (all []api.Alarm) {
	for _, h := range hosts {
		switch {
		case h.State == string(model.HostFail):
			all = append(all, critical("host", h.Name+" has stopped renewing its leases", "its volumes remain locked until the leases expire", "check its power and SAN paths"))
		case h.State == string(model.HostDead):
			all = append(all, critical("host", h.Name+" is down", "", "start its guests elsewhere, and restart it unless it was removed"))
		case h.Problem != "" || h.Daemon == nil:
			all = append(all, warning("host", h.Name+" is unreachable", h.Problem, "check the host, and run 'virtlvm peer test'"))
		}
	}
	return all
}

// OfGuests reports the problems of guests that none of the known alarms describes.
func OfGuests(guests []api.ClusterGuest, known []api.Alarm) (all []api.Alarm) {
	add := func(a api.Alarm) {
		if !slices.ContainsFunc(known, func(k api.Alarm) bool { return strings.Contains(Text(k), a.Detail) }) {
			all = append(all, a)
		}
	}
	for _, g := range guests {
		if g.HA != nil && (g.HA.State == "failed" || g.HA.State == "blocked") {
			add(critical("guest", "guest "+g.Name+" is not restarted", g.HA.Detail, ""))
		} else if g.Problem != "" {
			add(warning("guest", "guest "+g.Name+" needs attention", g.Problem, ""))
		}
	}
	return all
}

// OfChecks reports the checks that have failed or warn.
func OfChecks(reports []api.CheckReport) (all []api.Alarm) {
	for _, report := range reports {
		for _, r := range report.Results {
			switch title := fmt.Sprintf("check %s (%s)", r.ID, r.Title); r.State {
			case api.CheckFail:
				all = append(all, critical("check", title, r.Detail, r.Fix, report.Host))
			case api.CheckWarn:
				all = append(all, warning("check", title, r.Detail, r.Fix, report.Host))
			}
		}
	}
	return all
}

// Text returns an alarm as one line.
func Text(a api.Alarm) string {
	return strings.Join(slices.DeleteFunc([]string{a.Title, a.Detail, a.Remedy}, func(s string) bool { return s == "" }), "; ")
}

// Merge combines the alarms that several hosts report alike, and puts the critical ones first.
func Merge(alarms []api.Alarm) []api.Alarm {
	all, index := []api.Alarm{}, map[string]int{}
	for _, a := range alarms {
		key := a.Severity + Text(a)
		if i, seen := index[key]; seen {
			all[i].Hosts = slices.Compact(slices.Sorted(slices.Values(slices.Concat(all[i].Hosts, a.Hosts))))
		} else {
			index[key], all = len(all), append(all, a)
		}
	}
	slices.SortStableFunc(all, func(a, b api.Alarm) int { return cmp.Compare(a.Severity, b.Severity) })
	return all
}
