// Package suite selects and shortens the tests in the packages below test/cluster. Each package calls Main, and each
// test begins with a mark: Ordinary, Shortened or Sweep. A mark skips the test unless the flags select it, and
// otherwise calls t.Parallel.
//
//	Mark       -sweeps.only  -sweeps.skip  May call Sampled and WithRace
//	Ordinary   skipped       runs          no
//	Shortened  runs          runs          yes
//	Sweep      runs          skipped       yes
package suite

import (
	"flag"
	"log"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	_ "pgregory.net/rapid" // every package accepts its flags

	"virtlvm/test/fastluks"
)

var (
	sampleSweeps = flag.Bool("sweeps.sample", false, "run only a sample of each sweep")
	onlySweeps   = flag.Bool("sweeps.only", false, "run only the tests that -sweeps.sample or the race detector shortens")
	skipSweeps   = flag.Bool("sweeps.skip", false, "run all tests but the sweeps")
)

// Main is the TestMain of each package. It collects garbage less often, because that takes a fifth of a simulation's time.
func Main(m *testing.M) {
	debug.SetGCPercent(400)

	flag.Parse()
	if *sampleSweeps {
		if err := flag.Set("rapid.checks", "30"); err != nil { // instead of 100 schedules
			log.Fatal(err)
		}
	}

	os.Exit(fastluks.Run(m))
}

// mark is the class of a test.
type mark int

const (
	ordinary mark = iota
	shortened
	sweep
)

// marks has the mark of each test that has begun, by name.
var marks sync.Map

// Option changes how a test runs.
type Option int

// Alone omits t.Parallel, for a test that depends on the real clock or changes the state of the process.
const Alone Option = 1

// Ordinary marks a test that always does the same.
func Ordinary(t *testing.T, options ...Option) {
	t.Helper()
	begin(t, ordinary, options)
}

// Shortened marks a test that is no sweep, but does less with -sweeps.sample or the race detector.
func Shortened(t *testing.T, options ...Option) {
	t.Helper()
	begin(t, shortened, options)
}

// Sweep marks a test that tries many cases, such as every crash point, or that simulates a long time.
func Sweep(t *testing.T, options ...Option) {
	t.Helper()
	begin(t, sweep, options)
}

func begin(t *testing.T, m mark, options []Option) {
	t.Helper()
	if !m.selected(*onlySweeps, *skipSweeps) {
		t.Skip("omitted by -sweeps.only or -sweeps.skip")
	}

	marks.Store(t.Name(), m)
	if !slices.Contains(options, Alone) {
		t.Parallel()
	}
}

// selected reports whether a test runs with the values of -sweeps.only and -sweeps.skip. The second overrides the first.
func (m mark) selected(only, skip bool) bool {
	switch {
	case skip:
		return m != sweep
	case only:
		return m != ordinary
	default:
		return true
	}
}

// markOf returns the mark of a test, or of the test to which a subtest belongs. A test without one counts as ordinary.
func markOf(t testing.TB) mark {
	test, _, _ := strings.Cut(t.Name(), "/")
	if m, found := marks.Load(test); found {
		return m.(mark)
	}
	return ordinary
}

// Sampled reports whether a test should try only some of its cases. It fails an ordinary test.
func Sampled(t testing.TB) bool {
	t.Helper()
	requireMayDoLess(t)
	return *sampleSweeps
}

// WithRace reports whether the race detector is on. It fails an ordinary test.
func WithRace(t testing.TB) bool {
	t.Helper()
	requireMayDoLess(t)
	return raceOn
}

// SkipWithRace skips a test that is too slow for the race detector. A shorter test must cover the same goroutines.
func SkipWithRace(t testing.TB) {
	t.Helper()
	if WithRace(t) {
		t.Skip("make test runs it without the race detector")
	}
}

// requireMayDoLess fails an ordinary test. CI runs those only with the race detector, so it would never run the omitted part.
func requireMayDoLess(t testing.TB) {
	t.Helper()
	if markOf(t) == ordinary {
		t.Fatal("a test that may omit cases must begin with suite.Sweep or suite.Shortened")
	}
}

// RequireSweep fails a test that is not marked as a sweep.
func RequireSweep(t testing.TB) {
	t.Helper()
	if markOf(t) != sweep {
		t.Fatal("this test must begin with suite.Sweep")
	}
}
