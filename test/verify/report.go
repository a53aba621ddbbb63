package main

import "fmt"

// list prints the tests that have passed only when repeated, and those with one of the outcomes.
func (r *runner) list(outcomes ...outcome) {
	for _, g := range r.groups {
		for _, test := range g.tests {
			if id := g.id(test); r.results.flaky(id) {
				r.describe("flaky", r.results.failed[id])
			}
		}
		for _, o := range outcomes {
			for _, test := range r.testsWith(g, o) {
				if o == notRun {
					fmt.Fprintln(r.out, "not run", g.id(test))
				} else {
					r.describe(string(o), r.results.latest[g.id(test)])
				}
			}
		}
	}
}

func (r *runner) describe(state string, res result) {
	fmt.Fprintf(r.out, "%-7s %s at %.12s; see %s\n", state, res.Test, res.Commit, res.Log)
}

// summarize prints the totals, and reports whether every selected test has passed or skipped itself.
func (r *runner) summarize() (complete bool) {
	count := map[outcome]int{}
	earlier := 0
	for _, g := range r.groups {
		for _, test := range g.tests {
			latest := r.results.latest[g.id(test)]
			count[latest.Outcome]++
			if latest.Outcome == pass && latest.Commit != r.commit {
				earlier++
			}
		}
	}
	fmt.Fprintf(r.out, "commit %.12s: %d passed (%d on earlier commits), %d skipped, %d failed, %d not run\n",
		r.commit, count[pass], earlier, count[skip], count[fail], count[notRun])
	return count[fail]+count[notRun] == 0
}
