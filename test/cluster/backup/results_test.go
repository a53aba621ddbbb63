package backup

import (
	"context"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// addAgentGuest defines vm1 with the channel of a guest agent, which connects in a test while boots is true.
func addAgentGuest(s *rig.BackupSim, boots *bool) {
	s.AddGuest(1)
	const channel = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel></devices>"
	_, err := s.A.Virt.Define(ctx, []byte(strings.Replace(s.DefinitionOf(s.A, "vm1"), "</devices>", channel, 1)))
	require.NoError(s.T, err)
	s.Boots = func(context.Context, string) bool { return *boots }
}

func TestResultsStayWithTheirBackup(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		boots := true
		addAgentGuest(s, &boots)
		s.SetPolicy(api.BackupPolicySetArgs{Test: "daily", Verify: "daily"})
		s.After(oneDay)
		boots = false
		s.After(oneDay)
		boots = true
		all := s.Backups("vm1")
		s.Must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1", Backup: all[0].ID})
		assert.Contains(t, s.Status()["vm1"].Problem, all[1].ID+" of guest vm1 did not boot")
		assert.Equal(t, []string{api.TestBooted, api.TestFailed}, []string{all[0].Test.Result, all[1].Test.Result})
		assert.NotZero(t, all[1].Verified)
		assert.Contains(t, s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, Name: "new"}).Outcome, "did not boot")
		s.Must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1"})
		assert.Equal(t, api.BackupOK, s.Status()["vm1"].State)
	})
}

func TestResultPrecedesTheFirstPassOfItsPolicy(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Dir: s.Dir})
		takeBackup(s)
		backupfixture.Flip(t, s.Backups("vm1")[0].Disks[0].File)
		s.Submit("kvm-a", api.KindBackupVerify, api.BackupVerifyArgs{Dir: s.Dir})
		s.After(0)
		assert.Equal(t, api.BackupFailed, s.Status()["vm1"].State)
	})
}

func TestShareableDiskIsShownAsMissing(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/data", Size: 4 << 20})
		s.AddGuest(1, cluster.Disk{Path: "data", Extra: "<shareable/>"})
		s.SetPolicy(api.BackupPolicySetArgs{})
		s.After(oneDay)
		want := []api.OmittedDisk{{Target: "vdb", Reason: api.OmittedShareable}}
		assert.Equal(t, want, s.Status()["vm1"].Omitted)
		assert.Equal(t, want, s.Backups("vm1")[0].Omitted)
	})
}

func TestPolicyPrunesWhileBackupsFail(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.StartOn(s.A)
		s.SetPolicy(api.BackupPolicySetArgs{Last: new(5)})
		s.After(oneDay)
		s.After(oneDay)
		s.DuringBackup = func(context.Context) error { return syscall.ENOSPC }
		s.After(oneDay)
		require.Equal(t, api.BackupFailed, s.Status()["vm1"].State)
		s.SetPolicy(api.BackupPolicySetArgs{Last: new(1)})
		assert.Len(t, s.Backups("vm1"), 1)
	})
}

func TestBackupTestsTakeTurnsWhereThereIsMemory(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.AddGuest(2)
		var running, most atomic.Int32
		s.Boots = func(job context.Context, _ string) bool {
			most.Store(max(most.Load(), running.Add(1)))
			defer running.Add(-1)
			return wait.Sleep(job, time.Minute)
		}
		s.SetPolicy(api.BackupPolicySetArgs{Test: "daily"})
		s.SetMemory(s.A, 0)
		s.After(oneDay)
		assert.EqualValues(t, 1, most.Load())
		assert.NotZero(t, s.Status()["vm1"].LastBooted)
		assert.NotZero(t, s.Status()["vm2"].LastBooted)
		assert.Equal(t, "kvm-b", s.Must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1"}).Executor)
	})
}

func TestBackupTestYieldsToAnAutomaticRestart(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.AddGuest(2)
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm2", Dir: s.Dir})
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.Must(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
		s.StartOn(s.A)
		s.SetMemory(s.A, 0)
		s.Boots = func(job context.Context, _ string) bool {
			s.SetMemory(s.B, 0)
			defer s.SetMemory(s.B, 1024)
			s.Fail("kvm-a")
			return wait.Sleep(job, 20*time.Minute)
		}
		c := s.Submit("kvm-b", api.KindBackupTest, api.BackupTestArgs{Guest: "vm2", Dir: s.Dir, Timeout: 1800})
		assert.Equal(t, 1, strings.Count(c.Error, "an automatic restart"), c.Error)
		time.Sleep(time.Minute)
		assert.Same(t, s.B, s.RunningHost())
	})
}
