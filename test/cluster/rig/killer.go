package rig

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/env"
	"virtlvm/test/cluster/suite"
)

// errKilled is the end of a daemon, as a panic through the kind that it runs.
var errKilled = errors.New("the daemon was killed")

// Killer ends the daemon at one place: before or after a call that a kind makes, or a
// command that the engine runs.
type Killer struct {
	mu     sync.Mutex
	At     int    // the place; 0: none
	name   string // or the first call of that name
	After  bool
	n      int
	passed int // the value of n when it was disarmed
	dead   bool
	Hit    string // what it hit
}

func (k *Killer) step(what string, after bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if after == k.After && k.Hit == "" {
		if k.n++; k.n == k.At || what == k.name {
			k.dead, k.Hit = true, what
		}
	}
	if k.dead {
		panic(errKilled)
	}
}

// Arm sets the place where the daemon dies: the nth, or the first call of a name.
func (k *Killer) Arm(at int, name string, after bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.At, k.name, k.After, k.n, k.passed = at, name, after, 0, max(k.n, k.passed)
	if at > 0 {
		k.passed = 0
	}
}

// IsDead reports whether the daemon has been killed and not revived.
func (k *Killer) IsDead() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.dead
}

// Revive lets the next daemon work.
func (k *Killer) Revive() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dead = false
}

func guarded[T any](k *Killer, what string, f func() (T, error)) (T, error) {
	k.step(what, false)
	v, err := f()
	k.step(what, true)
	return v, err
}

func guardedErr(k *Killer, what string, f func() error) error {
	_, err := guarded(k, what, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

// Runner wraps a runner, so that a dead daemon runs nothing.
func (k *Killer) Runner(r run.Runner) run.Runner { return mortalRunner{r, k} }

// Journal wraps a journal, so that a dead daemon writes nothing.
func (k *Killer) Journal(j env.Journal) env.Journal { return mortalJournal{j, k} }

// MakeMortal lets the daemon of host a die where the killer is armed.
func (r *Rig) MakeMortal() {
	r.A.StopDaemon()
	r.A.Mortal = r.Kill
	r.A.StartDaemon()
}

// EachCrash runs a story with the daemon of host a killed before and after each point. A first run counts the points, and
// a sample is spread evenly over them. The function before runs without a crash.
func EachCrash(t *testing.T, before func(*Rig), story func(*testing.T, *Rig)) {
	t.Helper()
	run := func(at int, after bool) (points int) {
		t.Run(fmt.Sprintf("%d after=%v", at, after), func(t *testing.T) {
			r := New(t)
			r.MakeMortal()
			before(r)
			r.Kill.Arm(at, "", after)
			defer func() {
				r.Kill.Arm(0, "", false)
				if points = r.Kill.passed; t.Failed() {
					t.Logf("killed at: %s", r.Kill.Hit)
				}
			}()
			story(t, r)
		})
		return points
	}
	const never = 9999
	crashes := 2 * run(never, false)
	require.Greater(t, crashes, 2, "the story has no crash points")
	runs := crashes
	if suite.Sampled() {
		runs = max(3, crashes/20)
	}
	for i := 0; i < runs && !t.Failed(); i++ {
		n := (2*i + 1) * crashes / (2 * runs)
		run(1+n/2, n%2 == 1)
	}
}

// ArmAgain arms the killer once more.
func (k *Killer) ArmAgain(at int, after bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.At, k.name, k.After, k.n, k.Hit = at, "", after, 0, ""
}
