package main

import (
	"math/rand/v2"
	"slices"
	"time"
)

// nextBatch returns the least recently run test, with those of its group that are next in line. Among groups that have waited
// equally long, it chooses at random, so that a first hour tries some of every kind.
func (r *runner) nextBatch() (group, []string) {
	groups := slices.Clone(r.groups)
	rand.Shuffle(len(groups), func(i, j int) { groups[i], groups[j] = groups[j], groups[i] })
	for i, g := range groups {
		groups[i].tests = slices.SortedStableFunc(slices.Values(g.tests), func(a, b string) int {
			return r.lastRun(g, a).Compare(r.lastRun(g, b))
		})
	}
	next := slices.MinFunc(groups, func(a, b group) int { return r.lastRun(a, a.tests[0]).Compare(r.lastRun(b, b.tests[0])) })
	return next, next.tests[:min(next.batch, len(next.tests))]
}

// lastRun is the zero time for a test that has never run.
func (r *runner) lastRun(g group, test string) time.Time { return r.results.latest[g.id(test)].Time }
