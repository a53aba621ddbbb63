package commands

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/test/cluster/suite"
)

// takers returns who has taken each backup of the guest own, oldest first: "p" for the policy, and "o" for an operator.
func (s teams) takers() string {
	var list api.BackupList
	require.NoError(s, json.Unmarshal([]byte(s.operator.ok("backup list own --json")), &list))
	var takers strings.Builder
	for _, b := range list.Backups {
		takers.WriteString(map[[2]string]string{{"nightly", ""}: "p", {"", "nightly"}: "o"}[[2]string{b.Policy, b.OperatorPolicy}])
	}
	return takers.String()
}

func (s teams) runNightly() {
	time.Sleep(2 * time.Second)
	require.Empty(s, s.sim.Submit("kvm-a", api.KindBackupPolicyRun, api.BackupPolicyRunArgs{Name: "nightly"}).Error)
	time.Sleep(time.Second) // or else the backup has the very time at which the guest joined the policy
	scheduler := s.sim.NewScheduler(s.sim.Cluster.Hosts["kvm-b"])
	for range 4 {
		scheduler.Pass(ctx)
		scheduler.Wait()
	}
}

func TestOperatorTakesBackups(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		s.ok("backup policy set nightly --schedule never --guests own --keep-last 2 --dir " + s.sim.Dir)
		assert.Contains(s, s.operator.refused("backup create own"), "no backup policy lets operators")
		s.ok("backup policy set nightly --operator-backups 1")
		for _, line := range []string{
			"backup create other", "backup list other", "backup create own --full", "backup create own --to-dir " + s.sim.Dir,
			"backup list own --dir " + s.sim.Dir, "backup list own --remote /srv", "backup prune own --keep-last 1",
		} {
			assert.Contains(s, s.operator.refused(line), "permission denied", line)
		}
		assert.Contains(s, s.users[api.RoleConsole].refused("backup list own"), "permission denied")

		s.runNightly()
		s.operator.ok("backup create own")
		assert.Contains(s, s.operator.refused("backup create own"), "reached their limit of 1")
		s.runNightly()
		s.operator.ok("backup create own")
		assert.Equal(s, "popo", s.takers(), "the backup of an operator displaces none, and starts no prune")
		s.runNightly()
		assert.Equal(s, "pop", s.takers())

		assert.Contains(s, s.operator.ok("backup status own --require age=1h"), "meet the requirement: 1 of 1")
		assert.Contains(s, s.operator.refused("backup status --require age=1h"), "other does not meet age: it has no usable backup")
		s.ok("backup policy set nightly --except other")
		assert.Contains(s, s.ok("backup status --require age=1h"), "1 of 1; left out: 1")
	})
}

func TestBackupOfAnOperatorGivesWay(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		s.ok("backup policy set nightly --schedule never --guests own --operator-backups 1 --dir " + s.sim.Dir)
		var hangs atomic.Bool
		s.sim.DuringBackup = func(job context.Context) error {
			if hangs.Swap(false) {
				<-job.Done()
			}
			return job.Err()
		}
		for _, urgent := range []func(){s.runNightly, func() { s.ok("guest migrate own kvm-a") }} {
			hangs.Store(true)
			id := s.operator.submit(api.KindBackupCreate, api.BackupCreateArgs{Guest: "own"})
			time.Sleep(10 * time.Second)
			require.False(s, hangs.Load())
			urgent()
			assert.Contains(s, s.operator.refused("command watch "+id), "interrupted for a guest")
			assert.Equal(s, "p", s.takers())
		}
	})
}

func TestOperatorTakesNoBackupUnderARestoredPolicy(t *testing.T) {
	suite.Ordinary(t)
	withTeams(t, func(s teams) {
		s.ok("backup policy set nightly --schedule never --guests own --operator-backups 1 --dir " + s.sim.Dir)
		_, err := s.sim.Cluster.Hosts["kvm-b"].Node().Deps().BackupStore().UpdatePolicies(ctx, "suspend", func(d policy.Document) {
			restored := d.Policies["nightly"]
			restored.Resume = &api.Schedules{Schedule: api.Never, Verify: api.Never}
			d.Policies["nightly"] = restored
		})
		require.NoError(s, err)
		assert.Contains(s, s.operator.refused("backup create own"), "suspended since the restore of the cluster")

		s.ok("backup policy set nightly --resume")
		s.operator.ok("backup create own")
	})
}
