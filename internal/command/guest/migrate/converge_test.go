package migrate

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/rpc"
)

func TestStalledMigrationGetsMoreDowntimeAndIsThenAborted(t *testing.T) {
	const limit = time.Second
	var s convergence
	var steps []int64
	for pass := int64(1); s.Aborted == ""; pass++ {
		require.Less(t, pass, int64(30))
		s.observe(rpc.Job{Done: pass, Iteration: pass, Downtime: 9 * time.Second, Throttle: min(99, pass*5)}, limit)
		steps = append(steps, s.downtime(limit).Milliseconds())
	}
	assert.Equal(t, []int64{300, 400, 600, 1000}, slices.Compact(steps))
	assert.Contains(t, s.Aborted, "99% throttling it needs a pause of about 9s, but the limit is 1s")
	assert.Equal(t, 50*time.Millisecond, new(convergence).downtime(50*time.Millisecond))
}

func TestProgressingMigrationIsLeftAlone(t *testing.T) {
	var s convergence
	pass := int64(0)
	for pause := time.Hour; pause > initialDowntime; pause = pause * 9 / 10 {
		pass++
		s.observe(rpc.Job{Done: pass, Iteration: pass, Downtime: pause, Elapsed: time.Duration(pass) * time.Hour}, time.Second)
	}
	assert.Zero(t, s.Step)
	assert.Empty(t, s.Aborted)
}

func TestSilentMigrationIsAborted(t *testing.T) {
	var s convergence
	s.observe(rpc.Job{Elapsed: time.Hour}, time.Second)
	s.observe(rpc.Job{Done: 1, Elapsed: time.Hour}, time.Second)
	require.Empty(t, s.Aborted, "the hooks may take long")
	s.observe(rpc.Job{Done: 1, Elapsed: time.Hour + silenceLimit}, time.Second)
	assert.Contains(t, s.Aborted, "no data was transferred")
}
