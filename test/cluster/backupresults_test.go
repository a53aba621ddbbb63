package cluster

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
	"virtlvm/test/cluster/suite"
)

// addAgentGuest defines vm1 with the channel of a guest agent, which connects in a test while boots is true.
func (s *backupSim) addAgentGuest(boots *bool) {
	s.addGuest(1)
	const channel = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel></devices>"
	_, err := s.a.Virt.Define(ctx, []byte(strings.Replace(s.definitionOf(s.a, "vm1"), "</devices>", channel, 1)))
	require.NoError(s.t, err)
	s.boots = func(context.Context, string) bool { return *boots }
}

func TestResultsStayWithTheirBackup(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		boots := true
		s.addAgentGuest(&boots)
		s.setPolicy(api.BackupPolicySetArgs{Test: "daily", Verify: "daily"})
		s.after(oneDay)
		boots = false
		s.after(oneDay)
		boots = true
		all := s.backups("vm1")
		s.must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1", Backup: all[0].ID})
		assert.Contains(t, s.status()["vm1"].Problem, all[1].ID+" of guest vm1 did not boot")
		assert.Equal(t, []string{api.TestBooted, api.TestFailed}, []string{all[0].Test.Result, all[1].Test.Result})
		assert.NotZero(t, all[1].Verified)
		assert.Contains(t, s.must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.dir, Name: "new"}).Outcome, "did not boot")
		s.must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1"})
		assert.Equal(t, api.BackupOK, s.status()["vm1"].State)
	})
}

func TestResultPrecedesTheFirstPassOfItsPolicy(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Dir: s.dir})
		s.newBackup()
		backupfixture.Flip(t, s.backups("vm1")[0].Disks[0].File)
		s.Submit("kvm-a", api.KindBackupVerify, api.BackupVerifyArgs{Dir: s.dir})
		s.after(0)
		assert.Equal(t, api.BackupFailed, s.status()["vm1"].State)
	})
}

func TestShareableDiskIsShownAsMissing(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/data", Size: 4 << 20})
		s.addGuest(1, Disk{Path: "data", Extra: "<shareable/>"})
		s.setPolicy(api.BackupPolicySetArgs{})
		s.after(oneDay)
		want := []api.OmittedDisk{{Target: "vdb", Reason: api.OmittedShareable}}
		assert.Equal(t, want, s.status()["vm1"].Omitted)
		assert.Equal(t, want, s.backups("vm1")[0].Omitted)
	})
}

func TestPolicyPrunesWhileBackupsFail(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.startOn(s.a)
		s.setPolicy(api.BackupPolicySetArgs{Last: new(5)})
		s.after(oneDay)
		s.after(oneDay)
		s.duringBackup = func(context.Context) error { return syscall.ENOSPC }
		s.after(oneDay)
		require.Equal(t, api.BackupFailed, s.status()["vm1"].State)
		s.setPolicy(api.BackupPolicySetArgs{Last: new(1)})
		assert.Len(t, s.backups("vm1"), 1)
	})
}

func TestBackupTestsTakeTurnsWhereThereIsMemory(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.addGuest(2)
		var running, most atomic.Int32
		s.boots = func(job context.Context, _ string) bool {
			most.Store(max(most.Load(), running.Add(1)))
			defer running.Add(-1)
			return wait.Sleep(job, time.Minute)
		}
		s.setPolicy(api.BackupPolicySetArgs{Test: "daily"})
		s.setMemory(s.a, 0)
		s.after(oneDay)
		assert.EqualValues(t, 1, most.Load())
		assert.NotZero(t, s.status()["vm1"].LastBooted)
		assert.NotZero(t, s.status()["vm2"].LastBooted)
		assert.Equal(t, "kvm-b", s.must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1"}).Executor)
	})
}

func TestBackupTestYieldsToAnAutomaticRestart(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.addGuest(2)
		s.must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm2", Dir: s.dir})
		s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.must(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
		s.startOn(s.a)
		s.setMemory(s.a, 0)
		s.boots = func(job context.Context, _ string) bool {
			s.setMemory(s.b, 0)
			defer s.setMemory(s.b, 1024)
			s.Fail("kvm-a")
			return wait.Sleep(job, 20*time.Minute)
		}
		c := s.Submit("kvm-b", api.KindBackupTest, api.BackupTestArgs{Guest: "vm2", Dir: s.dir, Timeout: 1800})
		assert.Equal(t, 1, strings.Count(c.Error, "an automatic restart"), c.Error)
		time.Sleep(time.Minute)
		assert.Same(t, s.b, s.runner())
	})
}
