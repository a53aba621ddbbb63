package command

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"virtlvm/internal/base/model"
)

// sampler feeds an estimator once a second.
type sampler struct {
	estimator
	now time.Time
}

func (s *sampler) next(phase string, done, total int64) model.Progress {
	s.now = s.now.Add(time.Second)
	return s.add(model.Progress{Phase: phase, Done: done, Total: total}, s.now)
}

func TestPercentageNeverFalls(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s sampler
		var last model.Progress
		for range 30 {
			p := s.next("copying", rapid.Int64Range(-1, 2000).Draw(t, "done"), rapid.Int64Range(0, 1000).Draw(t, "total"))
			require.GreaterOrEqual(t, fraction(p), fraction(last))
			require.GreaterOrEqual(t, p.Total, last.Total)
			require.GreaterOrEqual(t, p.Left, int64(0))
			last = p
		}
		require.Zero(t, s.next("verifying", 0, 10).Done, "a new phase starts again")
	})
}

func TestTimeLeft(t *testing.T) {
	t.Run("uneven samples", func(t *testing.T) {
		var s sampler
		for i := range int64(90) {
			p := s.next("copying", i/3*30, 1000) // 10 bytes a second, in bursts
			if i < 5 {
				assert.Zero(t, p.Left, "too early after %d s", i)
			} else {
				assert.InDelta(t, 100-i, p.Left, 4, "after %d s", i)
			}
		}
	})
	t.Run("a slow start predicts nothing", func(t *testing.T) {
		var s sampler
		for i := range int64(20) {
			assert.Zero(t, s.next("migrating", i<<10, 1<<30).Left)
		}
	})
	t.Run("whole percents of a large disk", func(t *testing.T) {
		var s sampler
		for i := range int64(1000) {
			if p := s.next("copying", i/100, 100); i >= 200 {
				assert.InDelta(t, 10000-i, p.Left, 101)
			}
		}
	})
	t.Run("a stall", func(t *testing.T) {
		var s sampler
		var p model.Progress
		for i := range int64(60) {
			p = s.next("copying", min(i, 20), 100)
		}
		assert.Zero(t, p.Left)
		assert.Zero(t, p.Speed)
		assert.Equal(t, 39*time.Second, p.At.Sub(p.Moved))
	})
}

// A command that sums up others has such samples when one of them enters its next phase.
func TestAdvanceBelowTheShownPercentageIsNoStall(t *testing.T) {
	var s sampler
	s.next("moving", 90, 100)
	var p model.Progress
	for i := range int64(60) {
		p = s.next("moving", i, 100)
	}
	assert.EqualValues(t, 90, p.Done)
	assert.Equal(t, p.At, p.Moved)
}
