package locking

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// givenUp: libvirt gives a migration up after the destination's `migrate` hook, as when the host has
// no memory left for the guest.
func givenUp(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	require.Error(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		if s == fakevirt.StepMigrateHook {
			time.Sleep(50 * time.Millisecond)
			return errors.New("no memory")
		}
		return nil
	}}))
}

// A script tries again at once. The source must not take the new migration for the old one, whose
// volumes the destination still has.
func TestMigrateAgainAtOnce(t *testing.T) {
	suite.Ordinary(t)
	for _, to := range []string{"kvm-b", "kvm-c"} {
		for _, gap := range []time.Duration{0, 200 * time.Millisecond, 3 * time.Second} {
			t.Run(to+" after "+gap.String(), func(t *testing.T) {
				inBubble(t, []string{"kvm-a", "kvm-b", "kvm-c"}, func(t *testing.T, c *cluster.Cluster) {
					givenUp(t, c)
					time.Sleep(gap)
					began := time.Now()
					require.NoError(t, migrate(c, "kvm-a", to, fakevirt.MigrateOptions{}))
					assert.Less(t, time.Since(began), 10*time.Second)
				})
			})
		}
	}
}

// What the source has said of the migration before comes late, while the next one is between its `migrate` and its
// `prepare`.
func TestLateAnswerAboutTheMigrationBefore(t *testing.T) {
	suite.Ordinary(t)
	inBubble(t, pair(), func(t *testing.T, c *cluster.Cluster) {
		late := make(chan struct{})
		var held atomic.Bool
		c.Tamper.Set(func(path string, answer any) (any, error) {
			if g, ok := answer.(api.GrantAnswer); ok && path == api.CallGrant.Path && !g.Good && held.CompareAndSwap(false, true) {
				<-late
			}
			return answer, nil
		})
		givenUp(t, c)
		time.Sleep(2 * time.Second)
		require.True(t, held.Load(), "kvm-b has asked")
		require.NoError(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
			if s == fakevirt.StepMigrateHook {
				close(late)
				time.Sleep(20 * time.Millisecond)
			}
			return nil
		}}))
	})
}

// A guest that its operator has paused goes to another host right after a failed try.
func TestPausedGuestGoesElsewhere(t *testing.T) {
	suite.Ordinary(t)
	for _, at := range []fakevirt.Step{fakevirt.StepMigrateHook, fakevirt.StepPrepareHook, fakevirt.StepPerforming} {
		t.Run(string(at), func(t *testing.T) {
			inBubble(t, []string{"kvm-a", "kvm-b", "kvm-c"}, func(t *testing.T, c *cluster.Cluster) {
				require.NoError(t, c.Hosts["kvm-a"].Virt.Suspend(ctx, vm1))
				require.Error(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{Step: failAt(at, errors.New("no memory"))}))
				time.Sleep(500 * time.Millisecond)
				require.NoError(t, migrate(c, "kvm-a", "kvm-c", fakevirt.MigrateOptions{}))
				require.NoError(t, c.Hosts["kvm-c"].Virt.Resume(ctx, vm1))
			})
		})
	}
}
