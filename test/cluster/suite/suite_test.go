package suite

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestFlagsSelectMarks(t *testing.T) {
	selected := func(only, skip bool) []bool {
		return []bool{ordinary.selected(only, skip), shortened.selected(only, skip), sweep.selected(only, skip)}
	}
	assert.Equal(t, []bool{true, true, true}, selected(false, false))
	assert.Equal(t, []bool{false, true, true}, selected(true, false))
	assert.Equal(t, []bool{true, true, false}, selected(false, true))
	assert.Equal(t, []bool{true, true, false}, selected(true, true))
}

// recorder is a test that records its failure and continues.
type recorder struct {
	testing.TB
	failed bool
}

func (r *recorder) Fatal(...any) { r.failed = true }

func TestOnlyAMarkedTestMayDoLess(t *testing.T) {
	fails := func(t *testing.T, call func(testing.TB)) bool {
		r := &recorder{TB: t}
		call(r)
		return r.failed
	}
	sample := func(t testing.TB) { Sampled(t) }
	askForRace := func(t testing.TB) { WithRace(t) }
	t.Cleanup(func() { marks.Delete(t.Name()) })

	assert.True(t, fails(t, sample), "without a mark")
	for _, m := range []mark{ordinary, shortened, sweep} {
		marks.Store(t.Name(), m)
		t.Run("subtest", func(t *testing.T) {
			assert.Equal(t, m == ordinary, fails(t, sample))
			assert.Equal(t, m == ordinary, fails(t, askForRace))
			assert.Equal(t, m != sweep, fails(t, RequireSweep))
		})
	}
}
