// Package retention decides which backups to keep. The rules have the meaning that they have in restic 0.17 and later.
package retention

import (
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
)

// rule keeps the latest backup in each of the latest periods that have one.
type rule struct {
	name   string
	count  int
	period func(t time.Time, age int) string // age counts the later backups
}

func rules(k api.Retention) []rule {
	by := func(layout string) func(time.Time, int) string {
		return func(t time.Time, _ int) string { return t.Format(layout) }
	}
	return []rule{
		{"last", k.Last, func(_ time.Time, age int) string { return fmt.Sprint(age + 1) }},
		{"daily", k.Daily, by(time.DateOnly)},
		{"weekly", k.Weekly, func(t time.Time, _ int) string { year, week := t.ISOWeek(); return fmt.Sprintf("%d-W%02d", year, week) }},
		{"monthly", k.Monthly, by("2006-01")},
		{"yearly", k.Yearly, by("2006")},
	}
}

// Check refuses a negative count other than api.KeepUnlimited.
func Check(k api.Retention) error {
	for _, r := range rules(k) {
		if r.count < api.KeepUnlimited {
			return api.Errorf(api.KindBadRequest, "invalid value %d for --keep-%s; specify a positive number, or unlimited", r.count, r.name)
		}
	}
	return nil
}

// Apply returns the reasons to keep each backup, given their times, oldest first. Periods begin at midnight in the
// location of each time. satisfied means that no rule would keep a still older backup.
//
// A time that contradicts the order comes from a wrong clock. Its backup takes the place of no other in a calendar rule.
func Apply(k api.Retention, times []time.Time) (reasons [][]string, satisfied bool) {
	reasons, satisfied = apply(k, times)
	if slices.IsSortedFunc(times, time.Time.Compare) {
		return reasons, satisfied
	}
	indexes := longestAscending(times)
	var plausible []time.Time
	for _, i := range indexes {
		plausible = append(plausible, times[i])
	}
	k.Last = 0
	more, alsoSatisfied := apply(k, plausible)
	for n, i := range indexes {
		if reasons[i] == nil {
			reasons[i] = more[n]
		}
	}
	return reasons, satisfied && alsoSatisfied
}

// Jump is a period that a clock has skipped, and that may not have passed.
type Jump struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// ApplyAcross is Apply that also keeps what the rules would keep if the clock had not jumped. A backup after a jump would otherwise
// begin a new week, month and year, and so displace the oldest of each.
func ApplyAcross(k api.Retention, times []time.Time, jumps []Jump) (reasons [][]string, satisfied bool) {
	reasons, satisfied = Apply(k, times)
	if len(jumps) == 0 {
		return reasons, satisfied
	}
	var lived []time.Time
	for _, t := range times {
		lived = append(lived, withoutJumps(t, jumps))
	}
	more, alsoSatisfied := Apply(k, lived)
	for i := range reasons {
		if reasons[i] == nil && more[i] != nil {
			reasons[i] = []string{"no second host confirms the time that has passed"}
		}
	}
	return reasons, satisfied && alsoSatisfied
}

// withoutJumps returns what the clock would have shown in place of a time.
func withoutJumps(t time.Time, jumps []Jump) time.Time {
	lived := t
	for _, jump := range jumps {
		if t.After(jump.From) {
			lived = lived.Add(-min(t.Sub(jump.From), jump.To.Sub(jump.From)))
		}
	}
	return lived
}

// longestAscending returns the indexes of the longest subsequence in which no time precedes an earlier one.
func longestAscending(times []time.Time) (indexes []int) {
	following := make([]int, len(times)) // the length of the longest one after each element
	for i := range slices.Backward(times) {
		for j := i + 1; j < len(times); j++ {
			if !times[j].Before(times[i]) {
				following[i] = max(following[i], following[j]+1)
			}
		}
	}
	wanted := slices.Max(following)
	var previous time.Time
	for i, t := range times {
		if following[i] == wanted && !t.Before(previous) {
			indexes = append(indexes, i)
			previous = t
			wanted--
		}
	}
	return indexes
}

func apply(k api.Retention, times []time.Time) (reasons [][]string, satisfied bool) {
	reasons, satisfied = make([][]string, len(times)), true
	for _, r := range rules(k) {
		var previous string
		for i, t := range slices.Backward(times) {
			period := r.period(t, len(times)-1-i)
			if r.count == 0 || period == previous && i > 0 {
				continue
			}
			reason := r.name + " " + period
			if period == previous {
				reason = "oldest " + r.name
			}
			reasons[i], previous, r.count = append(reasons[i], reason), period, r.count-1
		}
		satisfied = satisfied && r.count == 0
	}
	return reasons, satisfied
}
