package backup

import (
	"context"
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const missedAlarm = "the incremental backups of guest vm1 have missed changes"

// writeUnrecorded changes the disk of the stopped vm1, and hides that from the bitmap of its latest backup.
func writeUnrecorded(s *rig.BackupSim) {
	rig.QEMUTool(s.T, "qemu-io", "-fqcow2", "-cwrite -P 7 0 4k", s.Data("vg_san/vm1"))
	rig.QEMUTool(s.T, "qemu-img", "bitmap", "--clear", s.Data("vg_san/vm1"), "virtlvm-"+latestBackup(s).ID+"-vda")
}

func latestBackup(s *rig.BackupSim) api.Backup {
	all := s.Backups("vm1")
	return all[len(all)-1]
}

func problemsAfterPass(s *rig.BackupSim) string {
	s.After(0)
	return fmt.Sprint(s.A.Engine().Reporter.Health.Problems())
}

func TestComparisonRaisesAnAlarmWithoutAPolicy(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		compare := api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir, Compare: true}
		s.AddGuest(1)
		takeBackup(s)
		writeUnrecorded(s)
		assert.Contains(t, s.Must(api.KindBackupCreate, compare).Outcome, "of missed changes were stored")
		rig.QEMUTool(t, "qemu-img", "compare", s.Data("vg_san/vm1"), latestBackup(s).Disks[0].File)
		assert.Contains(t, problemsAfterPass(s), missedAlarm)
		takeBackup(s)
		assert.Contains(t, problemsAfterPass(s), missedAlarm)
		s.Must(api.KindBackupCreate, compare)
		assert.NotContains(t, problemsAfterPass(s), missedAlarm)

		compare.Full = true
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupCreate, compare).Error, "either --full or --compare")
	})
}

func TestPolicyComparesWithItsVerification(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.SetPolicy(api.BackupPolicySetArgs{Verify: "weekly"})
		s.After(oneDay) // Saturday
		writeUnrecorded(s)
		for _, want := range []struct {
			compared bool
			state    string
		}{{false, api.BackupOK}, {true, api.BackupFailed}, {false, api.BackupFailed}} {
			s.After(oneDay)
			assert.Equal(t, want.compared, latestBackup(s).Disks[0].Compared)
			assert.Equal(t, want.state, s.Status()["vm1"].State)
		}
		assert.Contains(t, problemsAfterPass(s), missedAlarm)
		s.After(7 * oneDay)
		assert.Equal(t, api.BackupOK, s.Status()["vm1"].State)
		assert.NotContains(t, problemsAfterPass(s), missedAlarm)
	})
}

func TestPolicyBacksUpAfterAFailedComparison(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.StartOn(s.A)
		s.SetPolicy(api.BackupPolicySetArgs{Verify: "daily"})
		s.After(oneDay)
		s.DuringBackup = func(context.Context) error {
			s.DuringBackup = nil
			return syscall.ENOSPC
		}
		s.After(oneDay)
		require.Len(t, s.Backups("vm1"), 2)
		assert.Contains(t, s.Status()["vm1"].Problem, "were not compared")
		s.After(oneDay)
		assert.Equal(t, api.BackupOK, s.Status()["vm1"].State)
	})
}
