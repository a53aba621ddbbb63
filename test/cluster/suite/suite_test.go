package suite

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// recorder is a test that records its failure and continues.
type recorder struct {
	testing.TB
	failed bool
}

func (r *recorder) Fatal(...any) { r.failed = true }

func TestRequireSweep(t *testing.T) {
	fails := func(t *testing.T) bool {
		r := &recorder{TB: t}
		RequireSweep(r)
		return r.failed
	}
	t.Cleanup(func() { sweeps.Delete(t.Name()) })

	assert.True(t, fails(t), "without the mark")
	Sweep(t, Alone)
	t.Run("subtest", func(t *testing.T) { assert.False(t, fails(t)) })
}
