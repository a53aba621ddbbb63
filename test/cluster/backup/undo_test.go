package backup

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var undoVM1 = api.BackupUndoArgs{Guest: "vm1"}

func TestUndoIsAllOrNothing(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, rig.WithRestore, func(t *testing.T, r *rig.Rig) {
		restored := r.RestoredVolume("vm1")
		if v := r.MustAsk(r.A, api.KindBackupUndo, undoVM1).End(); v.Outcome == command.Done || r.Kill.Hit == "" {
			rig.RestoreIsUndone(r)
			assert.Contains(t, r.Tags(restored), model.TagSuperseded, v.Reason)
		} else {
			assert.NotContains(t, r.Tags(r.RestoredVolume("vm1")), model.TagSuperseded)
		}
		assert.True(t, bytes.Equal(rig.Pattern(), r.Content("vg_san/vm1")))
		assert.Empty(t, r.A.Engine().Holding())
	})
}

func TestUndoOnAnotherHostKeepsSnapshots(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		guestInTwoVGs(s)
		before := s.Declared(s.A)
		restore := s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir})
		assert.Contains(t, restore.Outcome, "'virtlvm backup restore vm1 --undo'")
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("restored"))
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1"})
		assert.Contains(t, s.Submit("kvm-b", api.KindBackupUndo, undoVM1).Error, "shut it down first")
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})

		s.Fail("kvm-a")
		s.Must(api.KindBackupUndo, undoVM1)
		assert.Contains(t, s.Submit("kvm-b", api.KindBackupUndo, undoVM1).Error, "has no restore to undo")
		s.RecoverHost(s.A)
		notice(s)
		assert.Equal(t, before, s.Declared(s.A))
		requireGuestIsBack(s)
		s.Must(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
	})
}

func TestUndoRefusesVolumesThatWereReused(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithRestore(r)
	cluster.Define(t, r.B, "other", 2, cluster.Disk{Path: "vm1"})
	r.Rejects(api.KindBackupUndo, undoVM1, "guest other uses vg_san/vm1")
	cluster.Define(t, r.B, "other", 2)
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
	r.Rejects(api.KindBackupUndo, undoVM1, "does not exist")
	r.AddVolume("vg_san", "vm1", rig.Size)
	r.Rejects(api.KindBackupUndo, undoVM1, "replaced or changed")
}

func TestTransientDiskIsNeitherBackedUpNorCloned(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddVolume("vg_san", "scratch", 4<<20)
		s.AddGuest(1, cluster.Disk{Path: "scratch"})
		const path = "etc/libvirt/qemu/vm1.xml"
		doc := s.FileOnA(path)
		end := bytes.LastIndex([]byte(doc), []byte("</disk>"))
		s.PutFile(s.A, "/"+path, doc[:end]+"<transient/>"+doc[end:])
		saveGuest(s, "vm1")
		require.Equal(t, []api.OmittedDisk{{Target: "vdb", Reason: api.OmittedTransient}}, s.Backups("vm1")[0].Omitted)
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "new"}).Error, "<transient/>")
	})
}
