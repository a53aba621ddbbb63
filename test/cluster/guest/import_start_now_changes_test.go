package guest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestStartedImportCanBeChangedAndRebooted(t *testing.T) {
	suite.Ordinary(t)
	withStartedImport(t, func(t *testing.T, s *startedImport) {
		s.AddVolume("vg_san", "data", rig.Size)
		s.AddVolume("vg_san", "spare", rig.Size)
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "mail", Memory: 96 << 20, Description: new("changed during the copy")})
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "mail", Volume: "vg_san/data", Bus: "virtio"})
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "mail", Volume: "vg_san/spare", Bus: "virtio"})
		s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "mail", Disk: "vg_san/spare"})
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/spare"}) // so its lock was released
		s.Must(api.KindGuestPause, api.PauseArgs{Guest: "mail"})
		s.Must(api.KindGuestResume, api.PauseArgs{Guest: "mail"})
		s.Must(api.KindHADisable, api.RegisterArgs{Guest: "mail"})
		s.Must(api.KindHAEnable, api.HAArgs{Guest: "mail"})

		for kind, args := range map[string]any{
			api.KindGuestDetach:  api.DetachArgs{Guest: "mail", Disk: "sda", Config: true},
			api.KindVolumeResize: api.ResizeArgs{Volume: mailVolume, Size: 2 * mailSize},
		} {
			refusal := s.Submit(s.other.Name, kind, args).Error
			assert.Regexp(t, "import of guest mail is still copying "+mailVolume+".*guest stop", refusal, kind)
		}

		s.Must(api.KindGuestReboot, api.StopArgs{Guest: "mail", Force: true})
		time.Sleep(30 * time.Second)
		require.Contains(t, s.Tags(mailVolume), model.TagRestoring)
		assert.Equal(t, api.CopyRunning, s.copyState(s.host).State)
		assert.NotContains(t, problemsOf(s.host), "import")

		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "mail", CPUs: 2})
		s.held.Store(false)
		time.Sleep(time.Minute)
		s.assertComplete(s.other)
		assert.Regexp(t, `(?s)changed during the copy.*>2</vcpu>.*vg_san/data`, s.DefinitionOf(s.other, "mail"))
	})
}

func TestStartedImportGivesWayToTheMoveOfAnotherDisk(t *testing.T) {
	suite.Ordinary(t)
	withStartedImport(t, func(t *testing.T, s *startedImport) {
		s.AddVolume("vg_san", "data", rig.Size)
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "mail", Volume: "vg_san/data", Bus: "virtio"})

		refusal := s.Submit(s.other.Name, api.KindVolumeMove, api.MoveArgs{Volume: mailVolume, ToVG: "vg_two"}).Error
		assert.Contains(t, refusal, "import of guest mail is still copying "+mailVolume)
		assert.Equal(t, api.CopyRunning, s.copyState(s.host).State)

		time.AfterFunc(time.Second, func() { s.held.Store(false) }) // it would also hold back the mirror
		s.Must(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/data", ToVG: "vg_two"})
		s.held.Store(true)
		time.Sleep(5 * time.Second)
		assert.NotContains(t, problemsOf(s.host), "import")
		time.Sleep(30 * time.Second)
		assert.Equal(t, api.CopyRunning, s.copyState(s.host).State)

		s.held.Store(false)
		time.Sleep(time.Minute)
		s.assertComplete(s.other)
		assert.Contains(t, s.DefinitionOf(s.other, "mail"), "vg_two/data")
	})
}
