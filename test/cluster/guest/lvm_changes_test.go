package guest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// Each change takes the lock of its VG and parses all its metadata, and a commit also rewrites that.
func TestEverydayCommandsMakeFewChanges(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/base", Size: 32 << 20, Format: "qcow2"})
		s.Must(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/base"})
		s.AddVolume("vg_san", "idle", rig.Size)
		s.AddGuest(1)

		submit := func(kind string, args any) func() { return func() { s.Must(kind, args) } }
		linked := api.GuestCreateArgs{Name: "web", Image: "vg_san/base", Linked: true, Memory: 48 << 20, Networks: []string{"none"}}
		for _, step := range []struct {
			name                         string
			do                           func()
			lvchange, lvcreate, lvremove int
		}{
			{"create", submit(api.KindGuestCreate, linked), 4, 2, 0},
			{"set", submit(api.KindGuestSet, api.GuestSetArgs{Guest: "web", Memory: 64 << 20}), 2, 0, 0},
			{"start", func() { require.NoError(t, s.A.Virt.Start(ctx, "web")) }, 2, 0, 0},
			{"destroy", func() { require.NoError(t, s.A.Virt.Destroy(ctx, "web")) }, 1, 0, 0},
			{"delete", submit(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "web"}), 2, 0, 2},
			{"delete an unregistered guest", submit(api.KindGuestDelete, rig.DeleteVM1), 1, 0, 1},
			{"delete a volume", submit(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/idle"}), 0, 0, 1},
		} {
			s.A.Programs.Take()
			s.B.Programs.Take()
			step.do()
			time.Sleep(2 * time.Second) // of the simulated clock, for the work in the background

			ran := s.A.Programs.Take()
			t.Log(step.name, ran)
			what := fmt.Sprint(step.name, ": ", ran)
			assert.LessOrEqual(t, ran["lvchange"], step.lvchange, what)
			assert.Equal(t, step.lvcreate, ran["lvcreate"], what)
			assert.Equal(t, step.lvremove, ran["lvremove"], what)
			assert.Zero(t, ran["lvextend"], what)
			assert.Zero(t, s.B.Programs.Take()["lvchange"], step.name)
		}
	})
}
