package backup

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// earlierBitmap has the name that release 0.6.0 gave to the bitmap of a backup.
const earlierBitmap = "virtlvm-20261229T020000Z-vda"

func bitmapsIn(s *rig.BackupSim, file string) (names []string) {
	var info rig.ImageInfo
	require.NoError(s.T, json.Unmarshal(rig.QEMUTool(s.T, "qemu-img", "info", "--output=json", file), &info))
	for _, b := range info.Specific.Data.Bitmaps {
		names = append(names, b.Name)
	}
	return names
}

// crashIn leaves the bitmaps of an image marked as in use, as they also are while a QEMU has it open.
func crashIn(file string) { _ = exec.Command("qemu-io", "-cwrite 0 4k", "-csigraise 9", file).Run() }

func TestVolumeGivesUpItsBitmapBeforeARevert(t *testing.T) {
	suite.Ordinary(t)
	for name, reach := range map[string]func(s *rig.BackupSim, snapshot func()){
		"start": func(s *rig.BackupSim, snapshot func()) {
			snapshot()
			s.StartOn(s.A)
			assert.Empty(s.T, bitmapsIn(s, s.Data("vg_san/vm1")))
			require.NoError(s.T, s.A.Virt.Destroy(ctx, "vm1"))
		},
		"stop": func(s *rig.BackupSim, snapshot func()) {
			s.StartOn(s.A)
			snapshot()
			require.NoError(s.T, s.A.Virt.Destroy(ctx, "vm1"))
		},
		"run": func(s *rig.BackupSim, snapshot func()) {
			require.NoError(s.T, cluster.StartTool(s.A, cluster.FirstTool, api.ProcessHoldRequest{Guest: "vm1"}))
			snapshot()
			require.Empty(s.T, cluster.ExitTool(s.T, s.A, cluster.FirstTool))
		},
		"backup": func(s *rig.BackupSim, snapshot func()) {
			snapshot()
			takeBackup(s)
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				file := s.Data("vg_san/vm1")
				takeBackup(s)
				s.StartOn(s.A)
				require.NoError(t, s.A.Virt.Destroy(ctx, "vm1"))
				require.False(t, takeBackup(s).Disks[0].Compared, "a volume without snapshots keeps its bitmap")

				reach(s, func() {
					rig.QEMUTool(t, "qemu-io", "-cwrite -P 1 0 4k", file)
					rig.QEMUTool(t, "qemu-img", "snapshot", "-c", "before", file)
					rig.QEMUTool(t, "qemu-io", "-cwrite -P 2 0 4k", file)
				})
				rig.QEMUTool(t, "qemu-img", "snapshot", "-a", "before", file)
				assert.True(t, takeBackup(s).Disks[0].Compared)
				rig.QEMUTool(t, "qemu-io", "-r", "-cread -P 1 0 4k", latestBackup(s).Disks[0].File)
				assert.Empty(t, bitmapsIn(s, file))

				rig.QEMUTool(t, "qemu-img", "snapshot", "-d", "before", file)
				assert.True(t, takeBackup(s).Disks[0].Compared)
				last := takeBackup(s)
				assert.Equal(t, api.BackupIncremental, last.Type)
				assert.False(t, last.Disks[0].Compared)
				assert.NotContains(t, problemsAfterPass(s), missedAlarm)
			})
		})
	}
}

func TestStartRemovesOnlyOwnBitmapsThatACrashHasSpoilt(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		file := s.Data("vg_san/vm1")
		takeBackup(s)
		rig.QEMUTool(t, "qemu-img", "bitmap", "--add", file, "virtnbdbackup.0")
		crashIn(file)
		s.StartOn(s.A)
		assert.Equal(t, []string{"virtnbdbackup.0"}, bitmapsIn(s, file))
	})
}

func TestImageInsideARawVolumeIsLeftAlone(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		file := s.Data("vg_san/vm1")
		rig.QEMUTool(t, "qemu-img", "bitmap", "--add", file, earlierBitmap)
		rig.QEMUTool(t, "qemu-img", "snapshot", "-c", "before", file)
		cluster.Define(t, s.A, "vm1", 1, cluster.Disk{Path: "vm1", Format: "raw"})

		require.NoError(t, cluster.StartTool(s.A, cluster.FirstTool, api.ProcessHoldRequest{Guest: "vm1"}))
		assert.Equal(t, []string{earlierBitmap}, bitmapsIn(s, file))
	})
}

// defineOnFile defines vm1 on kvm-a with a file in which release 0.6.0 has left a bitmap.
func defineOnFile(s *rig.BackupSim) (file string) {
	file = filepath.Join(s.T.TempDir(), "vm1.qcow2")
	rig.QEMUTool(s.T, "qemu-img", "create", "-fqcow2", file, "1M")
	rig.QEMUTool(s.T, "qemu-img", "bitmap", "--add", file, earlierBitmap)
	require.NoError(s.T, os.MkdirAll(s.A.Dir+filepath.Dir(file), 0o700))
	require.NoError(s.T, os.Symlink(file, s.A.Dir+file))
	cluster.Define(s.T, s.A, "vm1", 1, cluster.Disk{Path: file, Format: "qcow2"})
	return file
}

func TestFileLosesTheBitmapOfAnEarlierRelease(t *testing.T) {
	suite.Ordinary(t)
	for name, reach := range map[string]func(*rig.BackupSim){
		"sweep":  func(s *rig.BackupSim) { s.A.Node().Bitmaps.Sweep(ctx) },
		"start":  func(s *rig.BackupSim) { s.StartOn(s.A) },
		"backup": func(s *rig.BackupSim) { takeBackup(s) },
	} {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				file := defineOnFile(s)
				reach(s)
				assert.Empty(t, bitmapsIn(s, file))

				takeBackup(s)
				next := takeBackup(s)
				assert.Equal(t, api.BackupIncremental, next.Type)
				assert.True(t, next.Disks[0].Compared)
				assert.Empty(t, bitmapsIn(s, file))
			})
		})
	}
}

func TestFileThatAnotherHostMayHaveOpenIsLeftAlone(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		file := defineOnFile(s)
		guests, err := s.A.Node().Definitions()
		require.NoError(t, err)
		remover := s.A.Node().Bitmaps
		remover.Arriving(guests[0].UUID)
		remover.Starting(ctx, guests[0])
		remover.Ended(ctx, guests[0], "failed")
		remover.Ended(ctx, guests[0], "migrated")
		crashIn(file)
		remover.Ended(ctx, guests[0], "destroyed")
		remover.Sweep(ctx)
		assert.Equal(t, []string{earlierBitmap}, bitmapsIn(s, file))

		remover.Ended(ctx, guests[0], "from snapshot")
		assert.Empty(t, bitmapsIn(s, file))
	})
}
