package guest

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestFileGoesIntoANewGuestOnAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindGuestCreate, newGuestNamed(s, "", "web", "vg_san").Args)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "web", On: "kvm-b"})
		args := api.InsertArgs{Guest: "web", File: s.Dir + "/tools.iso"}
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestInsert, args).Error, "tools.iso")

		require.NoError(t, os.WriteFile(args.File, rig.PatternData, 0o600))
		inserted := s.Submit("kvm-a", api.KindGuestInsert, args)
		require.Empty(t, inserted.Error)
		assert.Contains(t, inserted.Outcome, "inserted vg_san/web-sdz into CD drive sdz of guest web, both live and in its definition")
		assert.Contains(t, s.Tags("vg_san/web-sdz"), model.TagMedium)

		assert.Contains(t, s.Submit("kvm-a", api.KindGuestInsert, args).Error, "add --target sdz")
		assert.False(t, s.Exists("vg_san/web-sdz-2"), "it is refused before the copy")
		args.Target = "sdz"
		s.Must(api.KindGuestInsert, args)

		s.Must(api.KindGuestStop, api.StopArgs{Guest: "web"})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web"})
		assert.False(t, s.Exists("vg_san/web-sdz") || s.Exists("vg_san/web-sdz-2"))
	})
}

func TestSpareDriveTakesNoUsualTarget(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindGuestCreate, newGuestNamed(s, "", "web", "vg_san").Args)
		assert.Contains(t, s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "web", AddCDROM: true}).Outcome, "sda")
		assert.Contains(t, s.Must(api.KindGuestAddDisk, api.AddDiskArgs{Guest: "web", Size: oneMiB}).Outcome, "as disk vdb")
	})
}

func TestRunningGuestWithoutADriveGetsOne(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_two", "iso", rig.Size)
	r.StartVM1()
	outcome := r.Completes(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/iso", CDROM: true})
	assert.Contains(t, outcome, "into CD drive sda of guest vm1, both live and in its definition; the drive is new, on the bus scsi")
	assert.Equal(t, "sh", r.State(r.A, "vg_two/iso"))
	assert.Contains(t, r.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "sda"}), "ejected")
}
