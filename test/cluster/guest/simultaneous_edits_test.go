package guest

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// A command on a volume also edits the definition of its stopped guest. Meanwhile, guest.set on another host has locked the record.
func TestAVolumeCommandCausesNoConflictingEdit(t *testing.T) {
	suite.Ordinary(t)
	const locked = "another operation on guest vm1 is in progress"
	for kind, args := range map[string]any{
		api.KindVolumeFlatten: api.FlattenArgs{Volume: "vg_san/top"},
		api.KindVolumeCopy:    api.CopyArgs{Source: "vg_san/flat", Destination: "vg_san/top", Overwrite: true},
		api.KindVolumeResize:  api.ResizeArgs{Volume: "vg_san/top", Size: 1 << 40}, // it then needs a larger cache
	} {
		t.Run(kind, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/flat", Size: 1 << 20, Thin: true})
				s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/base", Size: 1 << 20, Thin: true})
				s.Must(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/base"})
				s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/top", Backing: "vg_san/base", Thin: true})
				s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/top", Persistent: true})
				s.Must(api.KindGuestRegister, rig.VM1Args)

				var beside api.Command
				s.Cluster.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
					if d.Host == s.B && p.After && strings.HasPrefix(p.What, "lvchange -aey vg_san/virtlvm-record") {
						s.Cluster.At.Set(nil)
						beside = s.Submit("kvm-a", kind, args)
					}
				})
				require.Empty(t, s.Submit("kvm-b", api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Memory: 64 << 20}).Error)

				report := beside.Error
				for _, warning := range beside.Warnings {
					report += warning.Message
				}
				assert.Contains(t, report, locked)
				if beside.Error != "" {
					s.Must(kind, args)
				}
				s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1"})
			})
		})
	}
}
