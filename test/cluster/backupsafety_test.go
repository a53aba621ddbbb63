package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/test/cluster/suite"
)

func (s *backupSim) newBackup(exclude ...string) (b api.Backup) {
	s.t.Helper()
	require.NoError(s.t, json.Unmarshal(s.must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.dir, ExcludeDisks: exclude}).Answer, &b))
	return b
}

func (s *backupSim) rawDisk(name string) Disk {
	s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/" + name, Size: 1 << 20, Format: "raw"})
	return Disk{Path: name}
}

func TestGuestInterruptsScheduledBackup(t *testing.T) {
	suite.Ordinary(t)
	for name, act := range map[string]func(*backupSim){
		"stopped, guest start": func(s *backupSim) { s.must(api.KindGuestStart, api.StartArgs{Guest: "vm1"}) },
		"stopped, virsh on a":  func(s *backupSim) { require.NoError(s.t, s.a.Virt.Start(ctx, "vm1")) },
		"stopped, virsh on b":  func(s *backupSim) { require.NoError(s.t, s.b.Virt.Start(ctx, "vm1")) },
		"running, drain":       func(s *backupSim) { s.must(api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}) },
		"running, shutdown":    func(s *backupSim) { s.must(api.KindClusterShutdown, api.ShutdownArgs{Timeout: 1, Force: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			withBackupSim(t, func(t *testing.T, s *backupSim) {
				s.addGuest(1)
				if s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"}); strings.HasPrefix(name, "running") {
					s.startOn(s.a)
				}
				s.newBackup()
				s.setPolicy(api.BackupPolicySetArgs{})
				unlock, err := new(hostfile.FS).Lock(ctx, hostfile.File{Path: s.dir + "/vm1/.lock"}, true) // the backup waits as for a prune
				require.NoError(t, err)
				s.offset.Add(int64(13 * time.Hour))
				for _, h := range slices.Repeat(s.live(), 2) {
					h.Node().Backups().Pass(ctx)
				}
				time.Sleep(5 * time.Second)
				require.NotEmpty(t, append(s.a.Engine().Holding(), s.b.Engine().Holding()...))

				act(s)
				unlock()
				s.after(0)
				assert.Empty(t, s.status()["vm1"].Problem)
				s.after(2 * time.Minute)
				assert.Equal(t, api.BackupOK, s.status()["vm1"].State)
				assert.Equal(t, api.BackupIncremental, s.backups("vm1")[1].Type)
			})
		})
	}
}

func TestPolicyPrunesOnlyItsOwnBackups(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.newBackup()
		for _, name := range []string{"archive", "nightly", "nightly"} {
			s.setPolicy(api.BackupPolicySetArgs{Name: name, Last: new(1), Bandwidth: new(int64(100))})
			s.after(oneDay)
			s.after(oneDay)
			assert.Contains(t, s.must(api.KindBackupPolicyDelete, api.BackupPolicyDeleteArgs{Name: name}).Outcome, "no policy backs up these guests any more: vm1")
		}
		var policies []string
		for _, b := range s.backups("vm1") {
			policies = append(policies, b.Policy+b.Problem)
		}
		assert.Equal(t, []string{"", "archive", "nightly", "nightly"}, policies)
	})
}

func TestPruneKeepsLastBackupOfEachDisk(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1, s.rawDisk("data"))
		s.newBackup()
		whole, prune := s.newBackup(), api.BackupPruneArgs{Guest: "vm1", Dir: s.dir, Keep: 1}
		s.newBackup("vdb")
		s.must(api.KindBackupPrune, prune)
		assert.Equal(t, whole.ID, s.backups("vm1")[0].ID)
		s.must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Config: true})
		s.must(api.KindBackupPrune, prune)
		assert.Len(t, s.backups("vm1"), 1)
	})
}

func TestExclusionFollowsTheDisk(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1, s.rawDisk("swap"))
		s.must(api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdb"}})
		define(t, s.a, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"}, s.rawDisk("data"), Disk{Path: "swap"})
		s.must(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/swap", ToVG: "vg_two", Name: "other"})
		s.must(api.KindSnapshotCreate, map[string]string{"guest": "vm1", "name": "one"})
		assert.Equal(t, []string{"vdc"}, s.newBackup().Excluded)
		s.must(api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdc"}, Undo: true})
		assert.Len(t, s.newBackup().Disks, 3)
	})
}

func TestKnownDamage(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.startOn(s.a)
		s.Write("kvm-a", "vm1", "vda", 0, 'x')
		s.setPolicy(api.BackupPolicySetArgs{})
		s.after(oneDay)
		s.after(oneDay)
		base := s.backups("vm1")[0]
		qemuTool(t, "qemu-io", "-cwrite 0 512", base.Disks[0].File)
		assert.Contains(t, s.Submit("kvm-b", api.KindBackupVerify, api.BackupVerifyArgs{Dir: s.dir}).Error, "damaged")
		assert.Contains(t, s.backups("vm1")[1].Problem, "damaged")
		assert.Equal(t, api.BackupFailed, s.status()["vm1"].State)
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.dir, Name: "copy", Start: true}).Error, "--allow-damaged")
		// A bandwidth would wait for the simulated clock, which stands still while qemu-img runs.
		copied := s.restore(api.BackupRestoreArgs{Name: "copy", AllowDamaged: true}).Disks[0].To
		assert.Equal(t, "\xcdx", string(s.flatContent(copied)[511:513]))

		s.after(oneDay)
		remove := api.BackupDeleteArgs{Guest: "vm1", Dir: s.dir, Backup: base.ID}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupDelete, remove).Error, "depends on it")
		remove.Dependents = true
		s.must(api.KindBackupDelete, remove)
		assert.Len(t, s.backups("vm1"), 1)
		assert.Equal(t, api.BackupOK, s.status()["vm1"].State)
		assert.Contains(t, s.setPolicy(api.BackupPolicySetArgs{Schedule: api.Never}), "no policy backs up")
		assert.Equal(t, api.BackupSuspended, s.status()["vm1"].State)
	})
}

func TestBackupWithoutDisksIsNotOK(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		define(t, s.a, "vm1", 1, Disk{Path: s.rawDisk("common").Path, Extra: "<shareable/>"})
		s.setPolicy(api.BackupPolicySetArgs{Guests: []string{"vm*"}})
		s.after(oneDay)
		assert.Contains(t, s.status()["vm1"].Problem, "contains no disk")
		assert.Contains(t, s.must(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "web"}).Outcome, "no longer backed up")
	})
}

func TestRestoreChecksReferences(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1, Disk{Path: s.rawDisk("common").Path, Extra: "<shareable/>"}, Disk{Path: s.rawDisk("gone").Path, Extra: "<readonly/>"})
		s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.must(api.KindHAEnable, api.HAArgs{Guest: "vm1", Priority: new(7)})
		s.newBackup()
		s.must(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two"})
		assert.Equal(t, "vg_two/copy-vda", s.restore(api.BackupRestoreArgs{Name: "copy", Network: "none"}).Disks[0].To)
		assert.NotContains(t, s.definitionOf(s.a, "copy"), "common")
		assert.Contains(t, s.definitionOf(s.a, "copy"), "gone")

		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "copy"})
		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
		s.must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/gone"})
		define(t, s.b, "vm2", 2, Disk{Path: "common"})
		outcome := s.must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.dir}).Outcome
		assert.Regexp(t, "vdb is left out.*belongs to guest vm2.*vdc is left out.*no longer exists", outcome)
		e, _ := s.a.Node().Registry.Lookup("vm1")
		assert.Equal(t, 7, e.Policy().Priority, outcome)
		s.startOn(s.b)
	})
}

func TestScheduledBackupTest(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		_, err := s.a.Virt.Define(ctx, []byte(strings.Replace(s.definitionOf(s.a, "vm1"), "</devices>",
			"<interface type='user'/><channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel></devices>", 1)))
		require.NoError(t, err)
		s.newBackup()
		assert.Contains(t, s.must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1"}).Outcome, "unconfirmed")
		assert.Zero(t, s.status()["vm1"].LastBooted)

		s.boots = func(_ context.Context, definition string) bool {
			return assert.NotRegexp(t, "<interface|vg_san/vm1", definition)
		}
		s.setPolicy(api.BackupPolicySetArgs{Test: "daily"})
		s.after(oneDay)
		assert.WithinDuration(t, s.now(), s.status()["vm1"].LastBooted, time.Hour)
		assert.FileExists(t, s.dir+"/vm1/"+s.backups("vm1")[1].ID+".screenshot.ppm")

		s.boots = nil
		s.after(oneDay)
		assert.Contains(t, s.status()["vm1"].Problem, "did not boot")
		assert.Len(t, s.status(), 1)
		assert.NotContains(t, fmt.Sprint(sortedKeys(s.volumes())), model.ScratchPrefix)
	})
}
