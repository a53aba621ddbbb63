package backup

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// offers returns the commands that 'vg space' suggests.
func offers(s *rig.BackupSim) (commands []string) {
	all, err := s.A.Node().Overview().Space(ctx)
	require.NoError(s.T, err)
	for _, space := range all {
		for _, gain := range space.Gains {
			commands = append(commands, gain.Command)
		}
	}
	return commands
}

// moveToSAN leaves vg_two/data as the leftover of vg_san/data.
func moveToSAN(s *rig.BackupSim) {
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/data", Size: 1 << 20})
	s.Must(api.KindVolumeMove, api.MoveArgs{Volume: "vg_two/data", ToVG: "vg_san"})
	require.Contains(s.T, offers(s), "virtlvm volume prune vg_two")
}

func requireKept(s *rig.BackupSim, leftover, successor string) {
	s.T.Helper()
	why := "only readable copy of its disk, because " + successor + " cannot be read"
	s.Must(api.KindVolumePrune, api.PruneArgs{})
	assert.Contains(s.T, s.Must(api.KindVolumePrune, api.PruneArgs{Volumes: []string{leftover}}).Outcome, why)
	assert.Contains(s.T, s.Submit("kvm-a", api.KindVolumeDelete, api.DeleteArgs{Volume: leftover}).Error, successor)
	assert.Contains(s.T, s.Submit("kvm-a", api.KindVolumeErase, api.EraseArgs{Volume: leftover}).Error, successor)
	assert.NotContains(s.T, offers(s), "virtlvm volume prune vg_two")
	require.True(s.T, s.Exists(leftover))
}

func TestLeftoverIsKeptWhileTheLUNOfItsSuccessorIsLost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		moveToSAN(s)
		loseLUN(s, "data")
		notice(s)
		requireKept(s, "vg_two/data", "vg_san/data")
		assert.NotContains(t, offers(s), "virtlvm volume delete vg_two/data")

		setLUN(s, san.LUNWorks, s.Live()...)
		notice(s)
		s.Must(api.KindVolumePrune, api.PruneArgs{})
		assert.False(t, s.Exists("vg_two/data"))
	})
}

func TestLeftoverIsPrunedIfAnotherLUNIsLost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		moveToSAN(s)
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/other", Size: 1 << 20})
		loseLUN(s, "other")
		notice(s)
		s.Must(api.KindVolumePrune, api.PruneArgs{})
		assert.False(t, s.Exists("vg_two/data"))
	})
}

func TestLeftoverIsKeptIfTheVGOfItsSuccessorIsLost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(_ *testing.T, s *rig.BackupSim) {
		moveToSAN(s)
		loseVG(s, "vg_san")
		notice(s)
		requireKept(s, "vg_two/data", "vg_san/data")

		s.ChangeLV("--deltag", model.TagSuperseded, "vg_two/data")
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/data"})
	})
}

func TestPreviousDiskIsKeptWhileTheRestoredOneIsLost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(_ *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		saveGuest(s, "vm1")
		s.Restore(api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, ToVG: "vg_two"})
		s.Must(api.KindVolumePrune, api.PruneArgs{})
		s.Restore(api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, ToVG: "vg_san"})
		var previous, restored model.Volume
		for _, name := range s.VolumeNames() {
			if v := s.LookUp(name); v.RestoredAs("vda") && v.Current() {
				restored = v
			} else if v.RestoredAs("vda") {
				previous = v
			}
		}

		loseLUN(s, restored.LV)
		notice(s)
		requireKept(s, previous.Name(), restored.Name())
	})
}

func TestLostGuestMayStillRunOnAHostThatHasReportedIt(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		saveGuest(s, "vm1")
		s.DefineOn(s.B, []byte(s.DefinitionOf(s.A, "vm1")))
		s.B.Node().Profiles.Pass(ctx)
		loseVG(s, "vg_san")
		s.B.PowerCut()
		s.Expire()
		notice(s)

		args := api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, args).Error, "may still be running on kvm-b")
		s.Must(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-b"})
		s.Must(api.KindBackupRestore, args)
	})
}
