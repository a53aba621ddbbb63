// Package suite selects and shortens the tests in the packages below test/cluster. Each package calls Main, and each
// test begins with a mark: Ordinary or Sweep. A mark calls t.Parallel.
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

// sweeps has the name of each sweep that has begun.
var sweeps sync.Map

// Option changes how a test runs.
type Option int

// Alone omits t.Parallel, for a test that depends on the real clock or changes the state of the process.
const Alone Option = 1

// Ordinary marks a test that is no sweep.
func Ordinary(t *testing.T, options ...Option) {
	if !slices.Contains(options, Alone) {
		t.Parallel()
	}
}

// Sweep marks a test that tries many cases, such as every crash point, or that simulates a long time.
func Sweep(t *testing.T, options ...Option) {
	t.Helper()
	if *skipSweeps {
		t.Skip("omitted by -sweeps.skip")
	}
	sweeps.Store(t.Name(), true)
	Ordinary(t, options...)
}

// Sampled reports whether a test should try only some of its cases.
func Sampled() bool { return *sampleSweeps }

// WithRace reports whether the race detector is on.
func WithRace() bool { return raceOn }

// SkipWithRace skips a test that is too slow for the race detector. A shorter test must cover the same goroutines.
func SkipWithRace(t testing.TB) {
	t.Helper()
	if raceOn {
		t.Skip("make test runs it without the race detector")
	}
}

// RequireSweep fails a test, or its subtest, that is not marked as a sweep.
func RequireSweep(t testing.TB) {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	if _, isSweep := sweeps.Load(test); !isSweep {
		t.Fatal("this test must begin with suite.Sweep")
	}
}
