package backup

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

var recordOfVM1 = model.RecordLV(cluster.UUID(1))

// guestInTwoVGs backs up vm1, which has a snapshot, and its first disk and its record in vg_san, as has the cluster. Its
// restart policy and tags are later than the backup.
func guestInTwoVGs(s *rig.BackupSim) {
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/data", Size: 1 << 20, Thin: true})
	s.AddGuest(1, cluster.Disk{Path: "/dev/vg_two/data", Format: "qcow2"})
	s.Must(api.KindGuestRegister, rig.VM1Args)
	s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Protect: new(true)})
	s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
	s.SetPolicy(api.BackupPolicySetArgs{Schedule: api.Never})
	saveGuest(s, "vm1")
	s.Must(api.KindHAEnable, api.HAArgs{Guest: "vm1", Priority: new(7)})
	s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", AddTags: []string{"prod"}})
	notice(s)
}

// notice lets the hosts survey their storage.
func notice(s *rig.BackupSim) {
	time.Sleep(20 * time.Second)
	for _, h := range s.Live() {
		h.Engine().Survey(ctx)
	}
	s.Sync()
}

func loseVG(s *rig.BackupSim, vg string) {
	for _, h := range s.Live() {
		require.NoError(s.T, h.LVM.LockStop(vg))
	}
	require.NoError(s.T, s.Cluster.SAN.RemoveVG(vg))
}

func setLUN(s *rig.BackupSim, state san.LUNState, hosts ...*cluster.Host) {
	for _, h := range hosts {
		require.NoError(s.T, h.LVM.SetLUN("vg_san", state))
	}
}

func loseLUN(s *rig.BackupSim, lvs ...string) {
	require.NoError(s.T, s.Cluster.SAN.PlaceOnSecondLUN("vg_san", lvs...))
	setLUN(s, san.LUNFails, s.Live()...)
}

func overwriteRecord(s *rig.BackupSim) {
	require.NoError(s.T, os.WriteFile(s.Data("vg_san/"+recordOfVM1), bytes.Repeat([]byte{7}, record.InitialSize), 0o600))
}

func requireGuestIsBack(s *rig.BackupSim) {
	s.T.Helper()
	notice(s)
	for _, h := range s.Live() {
		entry, _ := h.Node().Registry.Lookup("vm1")
		require.NoError(s.T, entry.Err)
		require.Equal(s.T, 7, entry.Policy().Priority, h.Name)
		assert.Contains(s.T, entry.Guest.Definition.XML, "prod")
		assert.NotRegexp(s.T, "record of guest|registered guests", rig.ProblemsOf(h))
	}
	assert.Contains(s.T, s.Submit("kvm-a", api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"}).Error, "protect")
	s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"})
	s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
	s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("two"))
	s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("two"))
}

func TestGuestComesBackAfterALossOfStorage(t *testing.T) {
	suite.Ordinary(t)
	recreate := func(s *rig.BackupSim, vg string) {
		loseVG(s, vg)
		require.NoError(s.T, s.Cluster.SAN.AddVG(san.VGSpec{Name: vg}))
		for _, h := range s.Live() {
			require.NoError(s.T, h.LVM.LockStart(vg))
		}
	}
	for name, lose := range map[string]func(*rig.BackupSim){
		"VG with the records":    func(s *rig.BackupSim) { loseVG(s, "vg_san") },
		"VG of the second disk":  func(s *rig.BackupSim) { loseVG(s, "vg_two") },
		"VG created again":       func(s *rig.BackupSim) { recreate(s, "vg_san") },
		"other VG created again": func(s *rig.BackupSim) { recreate(s, "vg_two") },
		"LUN with a layer":       func(s *rig.BackupSim) { loseLUN(s, "vm1") },
		"LUN with the records":   func(s *rig.BackupSim) { loseLUN(s, "vm1", recordOfVM1, model.RecordLV(model.ClusterRecord)) },
		"overwritten record":     overwriteRecord,
		"LUN with the leases": func(s *rig.BackupSim) {
			for _, h := range s.Live() {
				require.NoError(s.T, h.LVM.LockStop("vg_san"))
			}
			loseLUN(s, "vm1")
		},
		"VG and a new daemon": func(s *rig.BackupSim) {
			loseVG(s, "vg_san")
			s.StopLoops[s.A]()
			s.A.StopDaemon()
			s.Launch(s.A)
		},
	} {
		for _, kind := range []string{api.KindBackupRestore, api.KindClusterRestore} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
					guestInTwoVGs(s)
					lose(s)
					notice(s)
					if kind == api.KindBackupRestore {
						t.Log(s.Must(kind, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir}).Outcome)
					} else {
						t.Log(s.Must(kind, api.ClusterRestoreArgs{From: s.Dir}).Outcome)
						assert.Contains(t, s.Must(kind, api.ClusterRestoreArgs{From: s.Dir}).Outcome, "guests restored: 0")
						s.Must(api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Last: new(3)})
					}
					requireGuestIsBack(s)
					saveGuest(s, "vm1")
					s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Protect: new(false)})
					if name[:3] != "LUN" { // its previous volumes cannot be removed yet
						loseGuests(s, "vm1")
					}
				})
			})
		}
	}
}

func TestAlarmOfALostVGLeadsToTheRestore(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		guestInTwoVGs(s)
		loseVG(s, "vg_san")
		notice(s)
		registry := s.A.Node().Registry
		first := registry.Problem(cluster.UUID(1))
		assert.Contains(t, first, "run 'virtlvm backup restore vm1'")
		require.Error(t, registry.Refresh(ctx, "vm1"))
		assert.Equal(t, first, registry.Problem(cluster.UUID(1)))
		s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1"})
	})
}

func TestRestoreBeforeTheLossIsNoticed(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(_ *testing.T, s *rig.BackupSim) {
		guestInTwoVGs(s)
		loseVG(s, "vg_san")
		s.Must(api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir})
		requireGuestIsBack(s)
	})
}

func TestStorageThatAnotherHostMayHaveIsNotLost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		guestInTwoVGs(s)
		loseLUN(s, "vm1", recordOfVM1)
		setLUN(s, san.LUNWorks, s.B)
		notice(s)
		args := api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, ToVG: "vg_two"}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, args).Error, "kvm-b sees all LUNs of volume group vg_san")
		assert.Contains(t, s.Must(api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir}).Outcome, "guests restored: 0")
		s.B.StopDaemon()
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, args).Error, "cannot determine whether kvm-b still has")
	})
}

func TestLostStorageReturnsAfterTheRestore(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		guestInTwoVGs(s)
		original := s.Declared(s.A)
		loseLUN(s, "vm1", recordOfVM1)
		s.Fail("kvm-b")
		notice(s)
		s.Restore(api.BackupRestoreArgs{})
		restored := s.Declared(s.A)
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupUndo, undoVM1).Error, "a LUN of volume group vg_san is missing")

		s.RecoverHost(s.B)
		setLUN(s, san.LUNWorks, s.A, s.B)
		notice(s)
		assert.Equal(t, restored, s.Declared(s.B))
		requireGuestIsBack(s)
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/" + recordOfVM1})

		s.Must(api.KindBackupUndo, undoVM1)
		assert.Equal(t, original, s.Declared(s.B))
		requireGuestIsBack(s)
	})
}

func TestClusterRestoreKeepsIntactDisks(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		guestInTwoVGs(s)
		before := s.Declared(s.A)
		overwriteRecord(s)
		s.Must(api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir})
		assert.Equal(t, before, s.Declared(s.A))

		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"})
		s.AddVolume("vg_san", "unrelated", 4<<20)
		loseLUN(s, "unrelated")
		assert.Contains(t, s.Must(api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir}).Outcome, "already present: 1")
	})
}

func TestLostGuestOfAnotherHostIsRestored(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		saveGuest(s, "vm1")
		loseVG(s, "vg_san")
		notice(s)
		require.Empty(t, s.Submit("kvm-b", api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir}).Error)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		assert.False(t, s.A.Node().Registry.Registered("vm1"))
	})
}

func TestClusterRestoreOfAGuestThatTookItsNameBack(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		saveGuest(s, "vm1")
		loseGuests(s, "vm1")
		s.AddGuest(2)
		s.Must(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm2", Name: "vm1"})
		saveGuest(s, "vm1")
		loseGuests(s, "vm1")
		s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: cluster.UUID(1), Dir: s.Dir})
		latest := saveGuest(s, "vm1")
		loseGuests(s, "vm1")
		got, c := accounts(s, api.ClusterRestoreArgs{From: s.Dir})
		assert.Empty(t, c.Error)
		assert.Equal(t, map[string]string{cluster.UUID(1): "restored " + latest, cluster.UUID(2): "deleted"}, got)
	})
}

func TestNewDaemonReportsPoliciesThatWereLostWithTheirVG(t *testing.T) {
	suite.Ordinary(t)
	for _, deleted := range []bool{false, true} {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			problems := func() string {
				notice(s)
				s.A.Node().Backups().Pass(ctx)
				return rig.ProblemsOf(s.A)
			}
			guestInTwoVGs(s)
			assert.NotContains(t, problems(), "backup policies")
			if deleted {
				s.Must(api.KindBackupPolicyDelete, rig.DeleteNightly)
				assert.NotContains(t, problems(), "backup policies")
			}
			loseVG(s, "vg_san")
			s.StopLoops[s.A]()
			s.A.StopDaemon()
			s.Launch(s.A)
			if !deleted {
				assert.Contains(t, problems(), "the backup policies were in volume group vg_san")
				s.Must(api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir})
			}
			assert.NotContains(t, problems(), "backup policies")
		})
	}
}
