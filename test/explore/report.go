package main

import (
	"errors"
	"fmt"
	"time"
)

var errFailed = errors.New("tests have failed; find the cause of each, even if it passes when repeated")

// list prints the latest result of each test.
func (r *runner) list() {
	for _, g := range r.groups {
		for _, test := range g.tests {
			latest, found := r.results.latest[g.id(test)]
			if !found {
				fmt.Fprintln(r.out, "not run", g.id(test))
				continue
			}
			r.describe(latest)
		}
	}
}

func (r *runner) describe(res result) {
	fmt.Fprintf(r.out, "%-7s %s on %s, at %s with seed %d, in %d s; see %s\n",
		res.Outcome, res.Test, res.Time.Format(time.DateOnly), res.Commit, res.Seed, res.Seconds, res.Log)
}

// summarize prints the failures and totals of this run.
func (r *runner) summarize() error {
	count := map[outcome]int{}
	for _, res := range r.ran {
		count[res.Outcome]++
		if res.Outcome == fail {
			r.describe(res)
		}
	}
	fmt.Fprintf(r.out, "commit %s: %d passed, %d skipped, %d failed\n", r.commit, count[pass], count[skip], count[fail])
	if count[fail] > 0 {
		return errFailed
	}
	return nil
}
