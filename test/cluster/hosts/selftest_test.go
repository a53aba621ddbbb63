package hosts

import (
	"context"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/command/cluster/selftest"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// withSelftest runs a test on three hosts, and checks that the self-tests in it have left nothing.
func withSelftest(t *testing.T, adapt func(*cluster.Host, *deps.Deps), test func(*rig.AdminSim)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := rig.NewAdminSim(t, []string{"kvm-a", "kvm-b", "kvm-c"}, adapt)
		s.A.ConfigureLockDriver("lockd", true)
		test(s)
		state := s.Observe()
		for name := range state.Volumes {
			assert.Contains(t, name, model.RecordLV(model.ClusterRecord))
		}
		for name, h := range state.Hosts {
			assert.Empty(t, h.Defined, name)
			assert.Empty(t, h.Running, name)
		}
		d := s.Deps(s.A.Daemon(), s.Kill)
		_, err := os.Stat(d.Dirs.Selftest)
		require.ErrorIs(t, err, os.ErrNotExist)
		dirs, err := d.RecentBackupDirs().List()
		require.NoError(t, err)
		assert.Empty(t, dirs)
	})
}

func unchanged(*cluster.Host, *deps.Deps) {}

func lastSelftest(s *rig.AdminSim) api.SelftestResult {
	r, err := selftest.Last(s.Deps(s.A.Daemon(), s.Kill))
	require.NoError(s.T, err)
	return r
}

func TestSelftestMigratesBetweenAllHosts(t *testing.T) {
	suite.Ordinary(t)
	withSelftest(t, unchanged, func(s *rig.AdminSim) {
		assert.Empty(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error)
		r := lastSelftest(s)
		assert.True(t, r.Passed)
		var migrations []string
		for _, step := range r.Steps {
			assert.Equal(t, api.CheckPass, step.State, step.Name)
			if pair, ok := strings.CutPrefix(step.Name, "migrate from "); ok {
				migrations = append(migrations, strings.ReplaceAll(pair, "kvm-", ""))
			}
		}
		assert.ElementsMatch(t, []string{"a to b", "a to c", "b to a", "b to c", "c to a", "c to b"}, migrations)
	})
}

func TestSelftestNamesTheCauseOfAFailure(t *testing.T) {
	suite.Ordinary(t)
	blocked := func(_ *cluster.Host, d *deps.Deps) {
		d.TestPorts = func(context.Context, []string) ports.Result {
			return ports.Result{Blocked: []ports.Blocked{{Problem: "a closed port", Fix: "open it"}}}
		}
	}
	withSelftest(t, blocked, func(s *rig.AdminSim) {
		assert.Contains(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error, "a closed port; open it")
		assert.False(t, lastSelftest(s).Passed)
	})
	withSelftest(t, unchanged, func(s *rig.AdminSim) {
		s.Cluster.WithoutGate()
		assert.Contains(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error, "although the gate was closed")
	})
	withSelftest(t, unchanged, func(s *rig.AdminSim) {
		s.Writer.Lose = 9
		assert.Contains(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error, "write 9 of the guest is lost")
	})
}

func TestSelftestEndsAtOnceIfItCannotCreateItsGuest(t *testing.T) {
	suite.Ordinary(t)
	withSelftest(t, unchanged, func(s *rig.AdminSim) {
		s.Cluster.Hosts["kvm-b"].StopDaemon()
		defer s.Cluster.Hosts["kvm-b"].StartDaemon()
		assert.Contains(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error, "cannot ask kvm-b")
		steps := lastSelftest(s).Steps
		require.Len(t, steps, 2)
		assert.Equal(t, api.CheckPass, steps[1].State, steps[1].Detail)
	})
}

func TestSelftestCleansUpAfterItsHostHasFailed(t *testing.T) {
	suite.Ordinary(t)
	reached := make(chan struct{}, 1)
	signal := func(_ *cluster.Host, d *deps.Deps) {
		d.TestPorts = func(ctx context.Context, _ []string) ports.Result {
			reached <- struct{}{}
			<-ctx.Done()
			return ports.Result{}
		}
	}
	withSelftest(t, signal, func(s *rig.AdminSim) {
		m := s.A.Node().Commands()
		request := api.CommandRequest{Kind: api.KindClusterSelftest, Args: []byte("{}")}
		_, err := m.Request(ctx, request, "operator uid 0")
		require.NoError(t, err)
		for len(reached) == 0 {
			time.Sleep(time.Second)
		}
		_, err = m.Request(ctx, request, "operator uid 0")
		require.ErrorContains(t, err, "already running")
		s.Fail("kvm-a")
		s.Recover("kvm-a")
		time.Sleep(5 * time.Minute)
		r := lastSelftest(s)
		assert.NotZero(t, r.Finished)
		assert.Contains(t, r.Steps[len(r.Steps)-2].Detail, "interrupted")
		assert.Equal(t, api.CheckPass, r.Steps[len(r.Steps)-1].State)
	})
}

// hungJobs reports all jobs as running while hung is set, even after they were stopped.
type hungJobs struct {
	jobrun.Jobs
	hung *atomic.Bool
}

func (j hungJobs) Status(ctx context.Context, id string) (job.Report, error) {
	report, err := j.Jobs.Status(ctx, id)
	if j.hung.Load() && report.Why != job.Missing {
		report.State = job.Running
	}
	return report, err
}

func TestSelftestGivesUpOnAHungCommand(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Bool
		hung.Store(true)
		s := rig.NewAdminSim(t, []string{"kvm-a", "kvm-b"}, func(_ *cluster.Host, d *deps.Deps) { d.Jobs = hungJobs{d.Jobs, &hung} })
		_, err := s.A.Node().Commands().Request(ctx, api.CommandRequest{Kind: api.KindClusterSelftest, Args: []byte("{}")}, "operator uid 0")
		require.NoError(t, err)
		time.Sleep(31 * time.Minute)
		r := lastSelftest(s)
		hung.Store(false)
		time.Sleep(time.Minute)

		assert.NotZero(t, r.Finished)
		assert.False(t, r.Passed)
		require.Len(t, r.Steps, 2)
		assert.Regexp(t, `not ended within 15m.*guest.create\) is still running`, r.Steps[0].Detail)
		assert.Contains(t, r.Steps[1].Detail, "may remain")
	})
}
