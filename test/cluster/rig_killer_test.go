package cluster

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

// killer ends the daemon at one place: before or after a call that a kind makes, or a
// command that the engine runs.
type killer struct {
	mu     sync.Mutex
	at     int    // the place; 0: none
	name   string // or the first call of that name
	after  bool
	n      int
	passed int // the value of n when it was disarmed
	dead   bool
	hit    string // what it hit
}

func (k *killer) step(what string, after bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if after == k.after && k.hit == "" {
		if k.n++; k.n == k.at || what == k.name {
			k.dead, k.hit = true, what
		}
	}
	if k.dead {
		panic(errKilled)
	}
}

// arm sets the place where the daemon dies: the nth, or the first call of a name.
func (k *killer) arm(at int, name string, after bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.at, k.name, k.after, k.n, k.passed = at, name, after, 0, max(k.n, k.passed)
	if at > 0 {
		k.passed = 0
	}
}

func (k *killer) isDead() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.dead
}

func (k *killer) revive() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dead = false
}

func guarded[T any](k *killer, what string, f func() (T, error)) (T, error) {
	k.step(what, false)
	v, err := f()
	k.step(what, true)
	return v, err
}

func guardedErr(k *killer, what string, f func() error) error {
	_, err := guarded(k, what, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

// runner and journal make killer a mortal: a dead daemon runs and writes nothing.
func (k *killer) runner(r run.Runner) run.Runner { return mortalRunner{r, k} }

func (k *killer) journal(j env.Journal) env.Journal { return mortalJournal{j, k} }

// mortal lets the daemon of host a die where the killer is armed.
func (r *rig) mortal() {
	r.a.StopDaemon()
	r.a.mortal = r.kill
	r.a.StartDaemon()
}

// eachCrash runs a story with the daemon of host a killed before and after each point. A first run counts the points, and
// a sample is spread evenly over them. The function before runs without a crash.
func eachCrash(t *testing.T, before func(*rig), story func(*testing.T, *rig)) {
	t.Helper()
	run := func(at int, after bool) (points int) {
		t.Run(fmt.Sprintf("%d after=%v", at, after), func(t *testing.T) {
			r := newRig(t)
			r.mortal()
			before(r)
			r.kill.arm(at, "", after)
			defer func() {
				r.kill.arm(0, "", false)
				if points = r.kill.passed; t.Failed() {
					t.Logf("killed at: %s", r.kill.hit)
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
	if suite.Sampled(t) {
		runs = max(3, crashes/20)
	}
	for i := 0; i < runs && !t.Failed(); i++ {
		n := (2*i + 1) * crashes / (2 * runs)
		run(1+n/2, n%2 == 1)
	}
}

// again arms the killer once more.
func (k *killer) again(at int, after bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.at, k.name, k.after, k.n, k.hit = at, "", after, 0, ""
}
