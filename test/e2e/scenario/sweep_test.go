//go:build e2e

package scenario

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/sweep"
)

// TestSweep has a scenario for each operation of package sweep, and the short one block_jobs. Each point gets one fault,
// unless POINTS selects among all cases, which are named OPERATION,FAULT,POINT.
func TestSweep(t *testing.T) {
	if !suite.cluster.Profile.Container {
		t.Skip("the sweep needs container hosts")
	}
	selected, err := regexp.Compile(os.Getenv("POINTS"))
	require.NoError(t, err)
	s := &sweeper{selected: selected, tally: map[string]int{}}
	run(t, scenario{"block_jobs", s.blockJobs, true})
	for _, op := range sweep.Operations() {
		run(t, scenario{op.Name, func(e *env) { s.operation(e, op) }, true})
	}
	if s.hosts != nil {
		t.Log("total:", s.tally)
		assert.NoError(t, s.hosts.Close(suite.ctx))
	}
}

type sweeper struct {
	hosts    *sweep.Sweep // nil until a scenario runs
	selected *regexp.Regexp
	tally    map[string]int
}

func (s *sweeper) operation(e *env, op sweep.Operation) {
	undisturbed := s.discover(e, op)[0]
	if s.selected.String() == "" {
		s.try(e, undisturbed.Cases())
		return
	}
	s.try(e, undisturbed.AllCases())
}

// blockJobs cuts the power at the first point after each kind of block job.
func (s *sweeper) blockJobs(e *env) {
	jobs := map[string]string{
		"flatten": "pull", "move": "copy", "virsh_copy": "copy", "backup": "backup",
		"snapshot_delete": "active-commit", "snapshot_delete_older": "commit",
	}
	operations := slices.DeleteFunc(sweep.Operations(), func(op sweep.Operation) bool { return jobs[op.Name] == "" })
	require.Len(e, operations, len(jobs))
	var cases []sweep.Case
	for _, r := range s.discover(e, operations...) {
		op := r.Case.Operation
		var end []sweep.Point
		for i, p := range r.Points {
			if p.Job == jobs[op.Name] {
				end = r.Points[i+1 : min(i+2, len(r.Points))]
			}
		}
		require.NotEmpty(e, end, "%s has run no %s job", op.Name, jobs[op.Name])
		for _, p := range end {
			cases = append(cases, sweep.Case{Operation: op, Fault: sweep.PowerCut, Point: p})
		}
	}
	s.try(e, cases)
}

// discover runs operations without a fault.
func (s *sweeper) discover(e *env, operations ...sweep.Operation) (results []sweep.Result) {
	if s.hosts == nil {
		var err error
		s.hosts, err = sweep.Start(suite.ctx, e.c)
		require.NoError(e, err)
	}
	var cases []sweep.Case
	for _, op := range operations {
		cases = append(cases, sweep.Case{Operation: op, Fault: sweep.NoFault})
	}
	require.NoError(e, s.hosts.Try(e.ctx, cases, func(r sweep.Result) {
		e.Logf("%s has %d points:%s", r.Case, len(r.Points), listPoints(r.Points))
		assert.NoError(e, r.Err, r.Case)
		assert.NotEmpty(e, r.Points, r.Case)
		s.tally["points"] += len(r.Points)
		results = append(results, r)
	}))
	if e.Failed() {
		e.FailNow()
	}
	return results
}

func (s *sweeper) try(e *env, cases []sweep.Case) {
	cases = slices.DeleteFunc(cases, func(c sweep.Case) bool { return !s.selected.MatchString(c.String()) })
	missed := 0
	require.NoError(e, s.hosts.Try(e.ctx, cases, func(r sweep.Result) {
		outcome := "ok"
		switch {
		case r.Err != nil:
			outcome = "failed"
			assert.Fail(e, fmt.Sprintf("%s: %v", r.Case, r.Err), "changes before the fault:%s", listPoints(r.Points))
		case !r.Reached:
			outcome = "did not recur"
			missed++
		case r.Chosen:
			outcome = "ok after choosing the image"
		}
		e.Logf("%s: %s", r.Case, outcome)
		s.tally[fmt.Sprint(r.Case.Fault, " ", outcome)]++
	}))
	assert.LessOrEqual(e, missed, len(cases)/2, "most points did not recur")
}

func listPoints(points []sweep.Point) string {
	var text strings.Builder
	for _, p := range points {
		fmt.Fprintf(&text, "\n%s:%s", p, p.Change)
	}
	return text.String()
}
