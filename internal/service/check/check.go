// Package check verifies the setup of a host, in the manner of virt-host-validate(1), and suggests
// remedies.
//
// Facts are gathered once from Sources; the checks in All only evaluate them. An undetermined result is
// never PASS. It is SKIP if the check does not apply or depends on a failed check, and WARN otherwise.
package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/activation"
)

// Check defines one line of the report.
type Check struct {
	ID    string // "GROUP.NAME", stable
	Group string // as it is printed before the title
	Title string // a short noun phrase
	Means string // the description in docs/reference/check.md
	judge func(*Facts) Result
}

// Result is what a check found.
type Result struct {
	State   string // api.CheckPass, ...
	Detail  string // one line
	Fix     string // one line
	Repairs []Repair
	// expected is set for a warning that follows from a choice, or that another host reports. It is no alarm.
	expected bool
}

// Repair is a safe command that corrects a finding. Key, such as a VG name, identifies it within its
// check.
type Repair struct {
	Key string
	activation.Repair
}

// Run evaluates every check.
func Run(f *Facts) []api.CheckResult {
	var all []api.CheckResult
	for _, c := range All() {
		r := c.judge(f)
		line := api.CheckResult{ID: c.ID, Group: c.Group, Title: c.Title, State: r.State, Detail: r.Detail, Fix: r.Fix}
		for _, repair := range r.Repairs {
			line.Repairs = append(line.Repairs, api.Repair{ID: c.repairID(repair), Argv: repair.Cmd.Argv()})
		}
		all = append(all, line)
	}
	return all
}

// find returns the repair with the given ID if it is still needed.
func find(f *Facts, id string) (Repair, bool) {
	for _, c := range All() {
		if !strings.HasPrefix(id, c.ID+":") {
			continue
		}
		for _, r := range c.judge(f).Repairs {
			if c.repairID(r) == id {
				return r, true
			}
		}
	}
	return Repair{}, false
}

func (c Check) repairID(r Repair) string { return c.ID + ":" + r.Key }

// withVGs skips a check if there are no managed VGs.
func withVGs(judge func(*Facts) Result) func(*Facts) Result {
	return func(f *Facts) Result {
		if none, ok := f.needVGs(); !ok {
			return none
		}
		return judge(f)
	}
}

// withDaemon skips a check if virtlvmd is not running.
func withDaemon(judge func(*Facts) Result) func(*Facts) Result {
	return func(f *Facts) Result {
		if f.Alone {
			return skip("virtlvmd is not running")
		}
		return judge(f)
	}
}

func pass(format string, args ...any) Result {
	return Result{State: api.CheckPass, Detail: api.OneLine(fmt.Sprintf(format, args...))}
}

func skip(format string, args ...any) Result {
	return Result{State: api.CheckSkip, Detail: api.OneLine(fmt.Sprintf(format, args...))}
}

// unknown reports an undetermined result whose cause no other check covers.
func unknown(err error) Result {
	return Result{State: api.CheckWarn, Detail: "cannot be determined: " + api.OneLine(err.Error())}
}

// findings collects the results for several objects. The most severe one determines the state.
type findings struct {
	state   string
	details []string
	fixes   []string
	repairs []Repair
}

func (f *findings) warn(fix, format string, args ...any) {
	f.state = cmp.Or(f.state, api.CheckWarn)
	f.add(fix, format, args...)
}

// GuestFindings describes what is wrong with guests, by their names.
type GuestFindings map[string][]string

// warnAboutGuests fills the name of each guest into the {guest} of fix.
func (f *findings) warnAboutGuests(fix string, found GuestFindings) {
	for _, guest := range slices.Sorted(maps.Keys(found)) {
		for _, text := range found[guest] {
			f.warn(api.FillIn(fix, strings.NewReplacer("{guest}", guest)).Message, "%s", text)
		}
	}
}

func (f *findings) fail(fix, format string, args ...any) {
	f.state = api.CheckFail
	f.add(fix, format, args...)
}

func (f *findings) add(fix, format string, args ...any) {
	f.details = append(f.details, api.OneLine(fmt.Sprintf(format, args...)))
	if fix != "" && !slices.Contains(f.fixes, fix) {
		f.fixes = append(f.fixes, fix)
	}
}

func (f *findings) repair(r Repair) { f.repairs = append(f.repairs, r) }

// result returns the combined result. format is the detail for a PASS.
func (f *findings) result(format string, args ...any) Result {
	if f.state == "" {
		return pass(format, args...)
	}
	return Result{State: f.state, Detail: join(f.details, "; "), Fix: join(f.fixes, "; "), Repairs: f.repairs}
}

// join joins items, truncating a long list.
func join(items []string, separator string) string {
	const most = 6
	if len(items) > most {
		return strings.Join(items[:most], separator) + fmt.Sprintf("%sand %d more", separator, len(items)-most)
	}
	return strings.Join(items, separator)
}
