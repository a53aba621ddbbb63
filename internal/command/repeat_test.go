package command

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func TestRepeatedRequestIsNotRunByARecreatedJournal(t *testing.T) {
	for _, kind := range []struct{ inside, once bool }{{true, true}, {true, false}, {false, false}} {
		simulate(t, func(s *sim) {
			s.w.inside, s.w.once = kind.inside, kind.once
			a, b := s.hosts["a"], s.hosts["b"]
			time.Sleep(time.Hour)
			s.losing(func(from, _, _ string) bool { return from == "a" })
			c := a.run(copyOf("v1", "b"))
			time.Sleep(10 * time.Second)
			s.w.finish(true)
			b.until(b.only().ID, time.Minute, model.StateCompleted)

			s.die("b")
			require.NoError(t, os.Remove(filepath.Join(s.dir, "b.db")))
			s.boot("b")
			s.losing(nil)
			c = a.until(c.ID, time.Hour, model.StateCompleted, model.StateReconciled)
			assert.Empty(t, c.Error, kind)
			assert.Equal(t, 1, s.w.starts["a-"+itoa(c.Sequence)], kind)
		}, "a", "b")
	}
}

func TestRepeatedRequestIsRunByAnOldJournal(t *testing.T) {
	simulate(t, func(s *sim) {
		b := s.hosts["b"]
		b.run(copyOf("v0", ""))
		time.Sleep(time.Hour)
		b.restart()
		r, err := b.m().PeerRun(ctx, "a", api.PeerCommand{Sequence: 17, Kind: "copy", Args: copyOf("v1", "").Args, Waits: true})
		require.NoError(t, err)
		b.until(r.ID, time.Minute, model.StateBackend)
		assert.Equal(t, 1, s.w.starts["a-17"])
	}, "b")
}

func TestFailedPlanIsRepeatedByAYoungJournal(t *testing.T) {
	simulate(t, func(s *sim) {
		s.w.failPlan.Store(true)
		c := s.hosts["a"].run(copyOf("v1", "b"))
		time.Sleep(time.Minute)
		s.w.finish(true)
		c = s.hosts["a"].until(c.ID, time.Minute, model.StateCompleted)
		assert.False(t, s.w.failPlan.Load())
		assert.Equal(t, 1, s.w.starts["a-"+itoa(c.Sequence)])
	}, "a", "b")
}
