package cluster

import (
	"context"
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/suite"
)

const missedAlarm = "the incremental backups of guest vm1 have missed changes"

// writeUnrecorded changes the disk of the stopped vm1, and hides that from the bitmap of its latest backup.
func (s *backupSim) writeUnrecorded() {
	qemuTool(s.t, "qemu-io", "-fqcow2", "-cwrite -P 7 0 4k", s.data("vg_san/vm1"))
	qemuTool(s.t, "qemu-img", "bitmap", "--clear", s.data("vg_san/vm1"), "virtlvm-"+s.latestBackup().ID+"-vda")
}

func (s *backupSim) latestBackup() api.Backup {
	all := s.backups("vm1")
	return all[len(all)-1]
}

func (s *backupSim) problemsAfterPass() string {
	s.after(0)
	return fmt.Sprint(s.a.Engine().Reporter.Health.Problems())
}

func TestComparisonRaisesAnAlarmWithoutAPolicy(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		compare := api.BackupCreateArgs{Guest: "vm1", Dir: s.dir, Compare: true}
		s.addGuest(1)
		s.newBackup()
		s.writeUnrecorded()
		assert.Contains(t, s.must(api.KindBackupCreate, compare).Outcome, "of missed changes were stored")
		qemuTool(t, "qemu-img", "compare", s.data("vg_san/vm1"), s.latestBackup().Disks[0].File)
		assert.Contains(t, s.problemsAfterPass(), missedAlarm)
		s.newBackup()
		assert.Contains(t, s.problemsAfterPass(), missedAlarm)
		s.must(api.KindBackupCreate, compare)
		assert.NotContains(t, s.problemsAfterPass(), missedAlarm)

		compare.Full = true
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupCreate, compare).Error, "either --full or --compare")
		compare.Full = false
		s.startOn(s.a)
		s.a.release.Set(secondRelease)
		assert.Contains(t, s.Submit("kvm-b", api.KindBackupCreate, compare).Error, api.FeatureComparisons)
	})
}

func TestPolicyComparesWithItsVerification(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.setPolicy(api.BackupPolicySetArgs{Verify: "weekly"})
		s.after(oneDay) // Saturday
		s.writeUnrecorded()
		for _, want := range []struct {
			compared bool
			state    string
		}{{false, api.BackupOK}, {true, api.BackupFailed}, {false, api.BackupFailed}} {
			s.after(oneDay)
			assert.Equal(t, want.compared, s.latestBackup().Disks[0].Compared)
			assert.Equal(t, want.state, s.status()["vm1"].State)
		}
		assert.Contains(t, s.problemsAfterPass(), missedAlarm)
		s.after(7 * oneDay)
		assert.Equal(t, api.BackupOK, s.status()["vm1"].State)
		assert.NotContains(t, s.problemsAfterPass(), missedAlarm)
	})
}

func TestPolicyBacksUpAfterAFailedComparison(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.startOn(s.a)
		s.setPolicy(api.BackupPolicySetArgs{Verify: "daily"})
		s.after(oneDay)
		s.duringBackup = func(context.Context) error {
			s.duringBackup = nil
			return syscall.ENOSPC
		}
		s.after(oneDay)
		require.Len(t, s.backups("vm1"), 2)
		assert.Contains(t, s.status()["vm1"].Problem, "were not compared")
		s.after(oneDay)
		assert.Equal(t, api.BackupOK, s.status()["vm1"].State)
	})
}
