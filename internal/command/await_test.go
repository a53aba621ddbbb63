package command

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAwaitEnd(t *testing.T) {
	for _, executor := range []string{"", "b"} {
		simulate(t, func(s *sim) {
			a := s.hosts["a"]
			c := a.run(copyOf("v1", executor))
			ends := func() bool {
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				defer cancel()
				a.m().AwaitEnd(ctx, c.ID)
				return ctx.Err() == nil
			}
			assert.False(t, ends(), "still running")
			s.w.finish(true)
			assert.True(t, ends())
			assert.Equal(t, "COMPLETED", a.get(c.ID).State)
			assert.True(t, ends(), "already ended")
		}, "a", "b")
	}
}

func TestTheEndOfAJobEndsThePause(t *testing.T) {
	simulate(t, func(s *sim) {
		a := s.hosts["a"]
		jobEnd := make(chan struct{})
		var reported atomic.Int32
		a.m().AwaitJob = func(ctx context.Context, _ string) bool {
			select {
			case <-jobEnd:
				reported.Add(1)
				return true
			case <-ctx.Done():
				return false
			}
		}
		first := a.run(copyOf("v1", ""))
		synctest.Wait()
		s.w.finish(true)
		close(jobEnd)
		synctest.Wait() // no time passes
		assert.Equal(t, "COMPLETED", a.get(first.ID).State)

		a.run(copyOf("v2", "")) // this one goes on after its job
		time.Sleep(time.Minute)
		assert.EqualValues(t, 2, reported.Load())
	}, "a")
}

func TestTheEndOfASubCommandEndsThePauseOfItsParent(t *testing.T) {
	for _, executor := range []string{"", "b"} {
		simulate(t, func(s *sim) {
			a := s.hosts["a"]
			parent, bystander := a.run(copyOf("v1", "")), a.run(copyOf("v2", ""))
			child, err := a.m().Children(Command{ID: parent.ID, Kind: parent.Kind, Cause: parent.Cause}).Ensure(ctx, "one", copyOf("v3", executor))
			require.NoError(t, err)
			time.Sleep(lookPause / 2)
			s.w.finish(true)

			s.hosts[child.Executor].m().AwaitSelected(ctx, func(c Command) bool { return c.IsChild() })
			synctest.Wait() // no time passes
			assert.Equal(t, "COMPLETED", a.get(parent.ID).State)
			assert.NotEqual(t, "COMPLETED", a.get(bystander.ID).State)
		}, "a", "b")
	}
}
