package backup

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func takeBackup(s *rig.BackupSim, exclude ...string) (b api.Backup) {
	s.T.Helper()
	require.NoError(s.T, json.Unmarshal(s.Must(api.KindBackupCreate,
		api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir, ExcludeDisks: exclude}).Answer, &b))
	return b
}

func rawDisk(s *rig.BackupSim, name string) cluster.Disk {
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/" + name, Size: 1 << 20, Format: "raw"})
	return cluster.Disk{Path: name}
}

func TestGuestInterruptsScheduledBackup(t *testing.T) {
	suite.Ordinary(t)
	for name, act := range map[string]func(*rig.BackupSim){
		"stopped, guest start": func(s *rig.BackupSim) { s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1"}) },
		"stopped, virsh on a":  func(s *rig.BackupSim) { require.NoError(s.T, s.A.Virt.Start(ctx, "vm1")) },
		"stopped, virsh on b":  func(s *rig.BackupSim) { require.NoError(s.T, s.B.Virt.Start(ctx, "vm1")) },
		"running, drain":       func(s *rig.BackupSim) { s.Must(api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}) },
		"running, shutdown":    func(s *rig.BackupSim) { s.Must(api.KindClusterShutdown, api.ShutdownArgs{Timeout: 1, Force: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				if s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"}); strings.HasPrefix(name, "running") {
					s.StartOn(s.A)
				}
				takeBackup(s)
				s.SetPolicy(api.BackupPolicySetArgs{})
				unlock, err := new(hostfile.FS).Lock(ctx, hostfile.File{Path: s.Dir + "/vm1/.lock"}, true) // the backup waits as for a prune
				require.NoError(t, err)
				s.Offset.Add(int64(13 * time.Hour))
				for _, h := range slices.Repeat(s.Live(), 2) {
					h.Node().Backups().Pass(ctx)
				}
				time.Sleep(5 * time.Second)
				require.NotEmpty(t, append(s.A.Engine().Holding(), s.B.Engine().Holding()...))

				act(s)
				unlock()
				s.After(0)
				assert.Empty(t, s.Status()["vm1"].Problem)
				s.After(2 * time.Minute)
				assert.Equal(t, api.BackupOK, s.Status()["vm1"].State)
				assert.Equal(t, api.BackupIncremental, s.Backups("vm1")[1].Type)
			})
		})
	}
}

func TestPolicyPrunesOnlyItsOwnBackups(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		takeBackup(s)
		for _, name := range []string{"archive", "nightly", "nightly"} {
			s.SetPolicy(api.BackupPolicySetArgs{Name: name, Last: new(1), Bandwidth: new(int64(100))})
			s.After(oneDay)
			s.After(oneDay)
			assert.Contains(t, s.Must(api.KindBackupPolicyDelete, api.BackupPolicyDeleteArgs{Name: name}).Outcome,
				"no policy backs up these guests any more: vm1")
		}
		var policies []string
		for _, b := range s.Backups("vm1") {
			policies = append(policies, b.Policy+b.Problem)
		}
		assert.Equal(t, []string{"", "archive", "nightly", "nightly"}, policies)
	})
}

func TestPruneKeepsLastBackupOfEachDisk(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1, rawDisk(s, "data"))
		takeBackup(s)
		whole, prune := takeBackup(s), api.BackupPruneArgs{Guest: "vm1", Dir: s.Dir, Keep: 1}
		takeBackup(s, "vdb")
		s.Must(api.KindBackupPrune, prune)
		assert.Equal(t, whole.ID, s.Backups("vm1")[0].ID)
		s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Config: true})
		s.Must(api.KindBackupPrune, prune)
		assert.Len(t, s.Backups("vm1"), 1)
	})
}

func TestExclusionFollowsTheDisk(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1, rawDisk(s, "swap"))
		s.Must(api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdb"}})
		cluster.Define(t, s.A, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"}, rawDisk(s, "data"), cluster.Disk{Path: "swap"})
		s.Must(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/swap", ToVG: "vg_two", Name: "other"})
		s.Must(api.KindSnapshotCreate, map[string]string{"guest": "vm1", "name": "one"})
		assert.Equal(t, []string{"vdc"}, takeBackup(s).Excluded)
		s.Must(api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdc"}, Undo: true})
		assert.Len(t, takeBackup(s).Disks, 3)
	})
}

func TestKnownDamage(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.StartOn(s.A)
		s.Write("kvm-a", "vm1", "vda", 0, 'x')
		s.SetPolicy(api.BackupPolicySetArgs{})
		s.After(oneDay)
		s.After(oneDay)
		base := s.Backups("vm1")[0]
		rig.QEMUTool(t, "qemu-io", "-cwrite 0 512", base.Disks[0].File)
		assert.Contains(t, s.Submit("kvm-b", api.KindBackupVerify, api.BackupVerifyArgs{Dir: s.Dir}).Error, "damaged")
		assert.Contains(t, s.Backups("vm1")[1].Problem, "damaged")
		assert.Equal(t, api.BackupFailed, s.Status()["vm1"].State)
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore,
			api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, Name: "copy", Start: true}).Error, "--allow-damaged")
		// A bandwidth would wait for the simulated clock, which stands still while qemu-img runs.
		copied := s.Restore(api.BackupRestoreArgs{Name: "copy", AllowDamaged: true}).Disks[0].To
		assert.Equal(t, "\xcdx", string(s.FlatContent(copied)[511:513]))

		s.After(oneDay)
		remove := api.BackupDeleteArgs{Guest: "vm1", Dir: s.Dir, Backup: base.ID}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupDelete, remove).Error, "depends on it")
		remove.Dependents = true
		s.Must(api.KindBackupDelete, remove)
		assert.Len(t, s.Backups("vm1"), 1)
		assert.Equal(t, api.BackupOK, s.Status()["vm1"].State)
		assert.Contains(t, s.SetPolicy(api.BackupPolicySetArgs{Schedule: api.Never}), "no policy backs up")
		assert.Equal(t, api.BackupSuspended, s.Status()["vm1"].State)
	})
}

func TestBackupWithoutDisksIsNotOK(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		cluster.Define(t, s.A, "vm1", 1, cluster.Disk{Path: rawDisk(s, "common").Path, Extra: "<shareable/>"})
		s.SetPolicy(api.BackupPolicySetArgs{Guests: []string{"vm*"}})
		s.After(oneDay)
		assert.Contains(t, s.Status()["vm1"].Problem, "contains no disk")
		assert.Contains(t, s.Must(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "web"}).Outcome, "no longer backed up")
	})
}

func TestRestoreChecksReferences(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1, cluster.Disk{Path: rawDisk(s, "common").Path, Extra: "<shareable/>"},
			cluster.Disk{Path: rawDisk(s, "gone").Path, Extra: "<readonly/>"})
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.Must(api.KindHAEnable, api.HAArgs{Guest: "vm1", Priority: new(7)})
		takeBackup(s)
		s.Must(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two"})
		assert.Equal(t, "vg_two/copy-vda", s.Restore(api.BackupRestoreArgs{Name: "copy", Network: "none"}).Disks[0].To)
		assert.NotContains(t, s.DefinitionOf(s.A, "copy"), "common")
		assert.Contains(t, s.DefinitionOf(s.A, "copy"), "gone")

		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "copy"})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/gone"})
		cluster.Define(t, s.B, "vm2", 2, cluster.Disk{Path: "common"})
		outcome := s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir}).Outcome
		assert.Regexp(t, "vdb is left out.*belongs to guest vm2.*vdc is left out.*no longer exists", outcome)
		e, _ := s.A.Node().Registry.Lookup("vm1")
		assert.Equal(t, 7, e.Policy().Priority, outcome)
		s.StartOn(s.B)
	})
}

func TestScheduledBackupTest(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		_, err := s.A.Virt.Define(ctx, []byte(strings.Replace(s.DefinitionOf(s.A, "vm1"), "</devices>",
			"<interface type='user'/><channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel></devices>", 1)))
		require.NoError(t, err)
		takeBackup(s)
		assert.Contains(t, s.Must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1"}).Outcome, "unconfirmed")
		assert.Zero(t, s.Status()["vm1"].LastBooted)

		s.Boots = func(_ context.Context, definition string) bool {
			return assert.NotRegexp(t, "<interface|vg_san/vm1", definition)
		}
		s.SetPolicy(api.BackupPolicySetArgs{Test: "daily"})
		s.After(oneDay)
		assert.WithinDuration(t, s.Now(), s.Status()["vm1"].LastBooted, time.Hour)
		assert.FileExists(t, s.Dir+"/vm1/"+s.Backups("vm1")[1].ID+".screenshot.ppm")

		s.Boots = nil
		s.After(oneDay)
		assert.Contains(t, s.Status()["vm1"].Problem, "did not boot")
		assert.Len(t, s.Status(), 1)
		assert.NotContains(t, fmt.Sprint(cluster.SortedKeys(s.Volumes())), model.ScratchPrefix)
	})
}
