package command

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// holders are the keys of the commands that hold something on any host.
func (s *sim) holders() (keys []string) {
	s.w.set(func(w *world) {
		for key := range w.held {
			keys = append(keys, key)
		}
	})
	return keys
}

// A person has said how a command has ended, and its kind is not asked any more: what it holds is
// free when that is answered, unless its backend runs after all; then as soon as that has ended.
func TestResolvedHoldsNothing(t *testing.T) {
	for name, runs := range map[string]bool{"its backend has ended": false, "its backend runs": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *sim) {
				c := skipped(s)
				if !runs {
					s.w.finish(true)
				}
				time.Sleep(10 * time.Hour)
				require.Len(t, s.holders(), 1, "until somebody decides")
				_, err := s.hosts["a"].m().Resolve(ctx, c.ID, api.ResolveRequest{As: "failed", Why: "looked"}, "operator uid 0")
				require.NoError(t, err)
				if runs {
					time.Sleep(10 * time.Hour)
					require.Len(t, s.holders(), 1)
					s.w.finish(true)
					time.Sleep(2 * time.Minute)
				}
				assert.Empty(t, s.holders())
			}, "a")
		})
	}
}

// The same where another host has found it out, while the kind is at it on this one.
func TestFoundOutElsewhereHoldsNothing(t *testing.T) {
	simulate(t, func(s *sim) {
		a, b := s.hosts["a"], s.hosts["b"]
		c, e := remote(s, nil)
		s.w.vanish("")
		s.w.set(func(w *world) { w.shy, w.blind = 1<<30, true })
		b.restart()
		a.until(c.ID, 2*time.Hour, model.StateReconcileRetry, model.StateReconcileFailed)
		require.Equal(t, "INTERRUPTED", b.get(e.ID).State)
		s.relay("a", "b", true)
		s.w.set(func(w *world) { w.slow, w.blind = 3*time.Hour, false })
		require.Eventually(t, func() (at bool) {
			s.w.set(func(w *world) { at = len(w.finishes) == 1 })
			return at
		}, 2*time.Hour, time.Second)
		s.relay("a", "b", false)
		_, err := a.m().Resolve(ctx, c.ID, api.ResolveRequest{As: "failed", Why: "looked"}, "operator uid 0")
		require.NoError(t, err)
		b.until(e.ID, time.Minute, model.StateFailed)
		time.Sleep(time.Hour)
		require.Len(t, s.holders(), 1, "the kind is at it")
		time.Sleep(3 * time.Hour)
		assert.Empty(t, s.holders())
	}, "a", "b")
}

// The journal is lost while a backend runs, and nobody else knows the command.
func TestLostRowHoldsNothing(t *testing.T) {
	simulate(t, func(s *sim) {
		a := s.hosts["a"]
		a.until(a.run(copyOf("v1", "")).ID, time.Minute, model.StateBackend)
		a.loseJournal()
		time.Sleep(time.Hour)
		require.Len(t, s.holders(), 1, "as long as its backend runs")
		s.w.finish(true)
		time.Sleep(2 * time.Minute)
		assert.Empty(t, s.holders())
	}, "a")
}
