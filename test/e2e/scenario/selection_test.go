//go:build e2e

package scenario

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// selection decides which scenarios run. A scenario's name has the form "TestName/scenario".
type selection struct {
	container bool
	rest      bool // only what container hosts do not cover
	list      bool // print the names, and run nothing
	// names are tests or scenarios. A test that they do not mention is part of a whole suite.
	names []string

	mu      sync.Mutex
	ran     []string
	omitted []string // for a need, as "TestName/scenario (need)"
}

func newSelection(container bool) *selection {
	return &selection{
		container: container,
		rest:      os.Getenv("E2E_REST") != "",
		list:      os.Getenv("E2E_LIST") != "",
		names:     strings.Fields(os.Getenv("E2E_NAMES")),
	}
}

func testOf(name string) string { return strings.Split(name, "/")[0] }

func (s *selection) wants(name string) bool {
	mentioned := slices.ContainsFunc(s.names, func(other string) bool { return testOf(other) == testOf(name) })
	return !mentioned || slices.Contains(s.names, name) || slices.Contains(s.names, testOf(name))
}

// admits reports whether a scenario runs.
func (s *selection) admits(name string, n need) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.wants(name), s.rest && n == nothing:
		return false
	case s.container && n != nothing && n != rootSquash:
		s.omitted = append(s.omitted, fmt.Sprintf("%s (%s)", name, n))
		return false
	case s.list:
		fmt.Println("scenario:", name)
		s.ran = append(s.ran, name)
		return false
	}
	return true
}

// track notes that a scenario has begun, and prints its result for test/explore. Package testing does so only after the whole test.
func (s *selection) track(t *testing.T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ran = append(s.ran, t.Name())
	t.Cleanup(func() {
		outcome := "pass"
		if t.Failed() {
			outcome = "fail"
		} else if t.Skipped() {
			outcome = "skip"
		}
		if suite.ctx.Err() == nil { // otherwise, its final checks have not run
			fmt.Println("result:", outcome, t.Name())
		}
	})
}

// check fails if a name has selected nothing, or if nothing has run on hosts that are not meant to be held.
func (s *selection) check() (failed error) {
	for _, name := range s.names {
		if !slices.ContainsFunc(s.ran, func(ran string) bool { return ran == name || testOf(ran) == name }) {
			failed = errors.Join(failed, fmt.Errorf("%s matches no scenario that these hosts can run", name))
		}
	}
	if failed == nil && len(s.ran) == 0 && os.Getenv("E2E_HOLD") == "" {
		return errors.New("no scenario was selected")
	}
	return failed
}
