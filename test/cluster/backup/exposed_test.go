package backup

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// writeUnmarked changes the disk of the stopped vm1 without a trace in any bitmap that it still has.
func writeUnmarked(s *rig.BackupSim) {
	file := s.Data("vg_san/vm1")
	rig.QEMUTool(s.T, "qemu-io", "-fqcow2", "-cwrite -P 7 0 4k", file)
	for _, name := range bitmapsIn(s, file) {
		rig.QEMUTool(s.T, "qemu-img", "bitmap", "--clear", file, name)
	}
}

func TestBackupAfterAProgramHasTheWritesThatNoBitmapMarks(t *testing.T) {
	suite.Ordinary(t)
	volume := api.VolumeRequest{Volume: "vg_san/vm1"}
	for name, access := range map[string]func(*rig.BackupSim, func()){
		"run": func(s *rig.BackupSim, write func()) {
			require.NoError(s.T, cluster.StartTool(s.B, cluster.FirstTool, api.ProcessHoldRequest{Volumes: []string{volume.Volume}}))
			write()
			require.Empty(s.T, cluster.ExitTool(s.T, s.B, cluster.FirstTool))
		},
		"activate": func(s *rig.BackupSim, write func()) {
			_, err := s.B.Engine().Activate(ctx, volume, "operator uid 0")
			require.NoError(s.T, err)
			write()
			_, err = s.B.Engine().Deactivate(ctx, volume, "operator uid 0")
			require.NoError(s.T, err)
		},
	} {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			s.AddGuest(1)
			access(s, func() {})
			v, err := s.B.Node().Deps().Engine.Lookup(ctx, volume.Volume)
			require.NoError(t, err)
			assert.Empty(t, v.TagsWith(model.TagExposed), "no backup relies on it")

			takeBackup(s)
			for _, write := range []func(){func() {}, func() { writeUnmarked(s) }} {
				access(s, write)
				assert.True(t, takeBackup(s).Disks[0].Compared, name)
				rig.QEMUTool(t, "qemu-img", "compare", s.Data(volume.Volume), latestBackup(s).Disks[0].File)
				assert.False(t, takeBackup(s).Disks[0].Compared, name)
			}
			assert.NotContains(t, problemsAfterPass(s), missedAlarm, "no backup is wrong")
		})
	}
}
