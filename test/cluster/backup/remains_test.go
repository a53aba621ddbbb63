package backup

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var (
	moveVM1ToTwo = api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"}
	keepingDisks = api.BackupRestoreArgs{KeepDisks: true}
)

// sinceTheBackup has what can happen to the disks of vm1 between its backup and the failure of its only host.
var sinceTheBackup = map[string]func(*rig.BackupSim){
	"nothing":    func(*rig.BackupSim) {},
	"a snapshot": func(s *rig.BackupSim) { s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one")) },
	"a move":     func(s *rig.BackupSim) { s.Must(api.KindGuestMove, moveVM1ToTwo) },
	"another disk, and a snapshot": func(s *rig.BackupSim) {
		s.AddVolume("vg_san", "later", 4<<20)
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/later", Target: "vdd"})
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
	},
	"a detachment": func(s *rig.BackupSim) { s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"}) },
}

// failOnlyHost backs up vm1, which only kvm-a defines, changes it and fails that host. It returns the chains of its disks.
func failOnlyHost(s *rig.BackupSim, change func(*rig.BackupSim)) [][]string {
	s.AddVolume("vg_san", "data", 4<<20)
	s.AddGuest(1, cluster.Disk{Path: "data"})
	saveGuest(s, "vm1")
	change(s)
	chains := s.Declared(s.A)
	s.A.Node().Profiles.Pass(ctx)
	s.Fail("kvm-a")
	return chains
}

// requireVM1Has checks the disks of vm1 on both hosts once kvm-a is back, and that it starts there.
func requireVM1Has(s *rig.BackupSim, chains [][]string) {
	s.T.Helper()
	assert.Equal(s.T, chains, s.Declared(s.B))
	s.RecoverHost(s.A)
	notice(s)
	assert.Equal(s.T, chains, s.Declared(s.A))
	s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
}

func TestGuestOfADeadHostKeepsItsDisks(t *testing.T) {
	suite.Ordinary(t)
	for name, change := range sinceTheBackup {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				chains := failOnlyHost(s, change)
				const offer = "virtlvm backup restore vm1 --keep-disks --dir "
				assert.Contains(t, s.Submit("kvm-b", api.KindGuestStart, api.StartArgs{Guest: "vm1"}).Error, offer)
				assert.Contains(t, s.Submit("kvm-b", api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir}).Error, offer+s.Dir)

				plan, _ := s.Type("kvm-b", "backup", "restore", "vm1", "--dir", s.Dir, "--keep-disks", "--plan")
				assert.Contains(t, plan, "guest vm1 is registered")
				assert.NotContains(t, plan, "lost:")

				result := s.Restore(keepingDisks)
				assert.True(t, result.Registered)
				assert.Len(t, result.Kept, len(chains))
				assert.Empty(t, result.Disks)
				assert.Empty(t, result.Replaced)
				requireVM1Has(s, chains)
			})
		})
	}
}

func TestRestoreOfADeadHostsGuestListsTheLossAndCanBeUndone(t *testing.T) {
	suite.Ordinary(t)
	for name, change := range sinceTheBackup {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				chains := failOnlyHost(s, change)
				plan, _ := s.Type("kvm-b", "backup", "restore", "vm1", "--dir", s.Dir, "--plan")
				assert.Contains(t, plan, "lost:")
				assert.Contains(t, plan, "--keep-disks")

				out, _ := s.Type("kvm-b", "backup", "restore", "vm1", "--dir", s.Dir, "--yes")
				assert.Contains(t, out, "it is registered")
				assert.NotContains(t, out, "guest resolve", "the record updates the host that is down")
				plan, _ = s.Type("kvm-b", "volume", "prune", "--plan")
				assert.Contains(t, plan, "the restore that replaced it cannot be undone")
				s.Must(api.KindBackupUndo, undoVM1)
				requireVM1Has(s, chains)
			})
		})
	}
}

func TestKeepDisksRestoresOnlyWhatIsGone(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddVolume("vg_san", "data", 4<<20)
		s.AddGuest(1, cluster.Disk{Path: "data"})
		saveGuest(s, "vm1")
		args := api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, KeepDisks: true}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, args).Error, "guest vm1 exists")

		require.NoError(t, s.A.Virt.UndefineStopped(ctx, "vm1"))
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"})
		s.AddVolume("vg_san", "data", 4<<20) // an unrelated volume
		result := s.Restore(keepingDisks)
		assert.Equal(t, map[string]string{"vda": "vg_san/vm1"}, result.Kept)
		require.Len(t, result.Disks, 1)
		assert.Equal(t, "vdb", result.Disks[0].Target)
		assert.NotContains(t, s.Tags("vg_san/data"), model.TagSuperseded)

		loseGuests(s, "vm1")
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, args).Error, "none of them is left")
	})
}

func TestClusterRestoreListsTheLossOfAnUndefinedGuest(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		saveGuest(s, "vm1")
		s.Must(api.KindGuestMove, moveVM1ToTwo)
		chains := s.Declared(s.A)
		require.NoError(t, s.A.Virt.UndefineStopped(ctx, "vm1"))

		plan, _ := s.Type("kvm-a", "cluster", "restore", "--from", s.Dir, "--plan")
		assert.Contains(t, plan, "lost:")
		assert.Contains(t, plan, "--keep-disks")
		s.Must(api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir})
		s.Must(api.KindBackupUndo, undoVM1)
		assert.Equal(t, chains, s.Declared(s.A))
	})
}

func TestGuestGetsBackTheDisksAndStateThatItsDeletionKept(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.ExtendVM1(s.A, "<nvram format='qcow2'>"+rig.ColdNVRAM+"</nvram>", rig.EmulatedTPM(""))
		s.PutFile(s.A, rig.ColdNVRAM, "variables")
		s.PutFile(s.A, rig.ColdTPM, "old key")
		s.PutFile(s.A, "/usr/bin/swtpm", "")
		s.PutFile(s.B, "/usr/bin/swtpm", "")
		saveGuest(s, "vm1")
		s.PutFile(s.A, rig.ColdTPM, "new key")
		later := s.Now().Add(time.Hour)
		require.NoError(t, os.Chtimes(s.A.Dir+rig.ColdTPM, later, later))
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1", KeepVolumes: true})

		assert.Empty(t, s.Restore(api.BackupRestoreArgs{}).Replaced, "a plain restore leaves a kept disk alone")
		loseGuests(s, "vm1")
		assert.Equal(t, map[string]string{"vda": "vg_san/vm1"}, s.Restore(keepingDisks).Kept)
		assert.Equal(t, "new key", cluster.HostFile(s.A, rig.ColdTPM))
	})
}

func TestKeptDiskDoesNotGoWithALaterGuest(t *testing.T) {
	suite.Ordinary(t)
	const volume = "vg_san/vm2"
	deleteKeeping := func(s *rig.BackupSim) {
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm2", KeepVolumes: true})
	}
	ways := map[string]func(*rig.BackupSim){
		"deletion": deleteKeeping,
		"deletion of its owner": func(s *rig.BackupSim) {
			s.Must(api.KindVolumeAssign, api.AssignArgs{Volume: volume, Guest: "vm2"})
			deleteKeeping(s)
		},
		"detachment": func(s *rig.BackupSim) { s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "vm2", Disk: "vda"}) },
		"deletion by 0.6.0": func(s *rig.BackupSim) {
			require.NoError(s.T, s.A.Virt.UndefineStopped(ctx, "vm2"))
			require.NoError(s.T, s.Run("kvm-a", "", "lvchange", "--addtag", model.Disk{ID: "0123abcd"}.Tag(), volume))
		},
	}
	for name, keep := range ways {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				s.AddGuest(2)
				keep(s)
				s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: volume})
				s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
				s.Must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", DeleteSource: true})
				chains := s.Declared(s.A)

				loseGuests(s, "vm1")
				s.Must(api.KindVolumePrune, api.PruneArgs{})
				assert.False(t, s.Exists("vg_two/vm1"))
				require.Len(t, chains[1], 2)
				for _, layer := range chains[1] {
					assert.True(t, s.Exists(layer), layer)
				}
			})
		})
	}
}

func TestGuestMovesAfterARestoreAndAPrune(t *testing.T) {
	suite.Ordinary(t)
	moves := map[string]any{
		api.KindGuestMove:  api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Backing: true, DeleteSource: true},
		api.KindVGEvacuate: api.VGEvacuateArgs{VG: "vg_san", ToVG: "vg_two"},
	}
	for kind, args := range moves {
		t.Run(kind, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				saveGuest(s, "vm1")
				s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
				s.Restore(api.BackupRestoreArgs{})
				s.Must(api.KindVolumePrune, api.PruneArgs{})

				s.Must(kind, args)
				assert.False(t, s.Exists("vg_san/vm1"))
				s.Must(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
				s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1"})
			})
		})
	}
}
