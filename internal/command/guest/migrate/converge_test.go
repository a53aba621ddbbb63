package migrate

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/engine/migration"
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

// migrateLargeGuest plays a migration at 1 Gbit/s and full throttle, in which QEMU iterates every 5 seconds. The guest dirties a
// share of what is sent. It returns when the migration is complete or aborted.
func migrateLargeGuest(dirtied float64) (c convergence) {
	const perSecond = 125_000_000
	const perIteration = 5 * perSecond
	stats := rpc.Job{Iteration: 1, Done: 1 << 40, Remaining: 200 << 30, Throttle: fullThrottle}
	for c.Aborted == "" && stats.Remaining > perIteration {
		stats.Iteration++
		stats.Elapsed += 5 * time.Second
		stats.Done += perIteration
		stats.Remaining -= int64(perIteration * (1 - dirtied))
		stats.Downtime = time.Duration(stats.Remaining/perSecond) * time.Second
		c.observe(stats, 2*time.Second)
	}
	return c
}

func TestIterationsWithinAPassDoNotCount(t *testing.T) {
	converging := migrateLargeGuest(0.5)
	assert.Empty(t, converging.Aborted)
	assert.Zero(t, converging.Step)

	assert.Contains(t, migrateLargeGuest(1).Aborted, "after 6 passes")
}

func TestEmptyPagesCompleteAPass(t *testing.T) {
	var c convergence
	c.observe(rpc.Job{Iteration: 2, Done: 10, Remaining: 1000, Downtime: time.Minute}, time.Second)
	c.observe(rpc.Job{Iteration: 3, Done: 20, Empty: 990, Remaining: 1000, Downtime: time.Minute}, time.Second)
	assert.Equal(t, 1, c.Stalled)
}

func TestPassWithoutAnEstimateWaitsForOne(t *testing.T) {
	var c convergence
	c.observe(rpc.Job{Iteration: 2, Done: 1, Downtime: time.Minute}, time.Second)
	c.observe(rpc.Job{Iteration: 3, Done: 2, Downtime: rpc.UnknownDowntime}, time.Second)
	c.observe(rpc.Job{Iteration: 3, Done: 3, Downtime: 30 * time.Second}, time.Second)
	assert.Zero(t, c.Step)
	assert.Equal(t, 30*time.Second, c.Best)
}

func TestSilentMigrationIsAborted(t *testing.T) {
	for _, sent := range []int64{0, 1} {
		s := convergence{Flow: migration.Flow{SentAt: time.Hour}} // the hooks may take long
		s.observe(rpc.Job{Done: sent, Elapsed: time.Hour}, time.Second)
		s.observe(rpc.Job{Done: sent, Elapsed: time.Hour + migration.SilenceLimit - time.Second}, time.Second)
		require.Empty(t, s.Aborted)
		s.observe(rpc.Job{Done: sent, Elapsed: time.Hour + migration.SilenceLimit}, time.Second)
		assert.Contains(t, s.Aborted, "no data was transferred")
	}
}
