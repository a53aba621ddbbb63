package guest

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// commandsOnTop are commands on a volume that also edit the definition of its stopped guest.
var commandsOnTop = map[string]any{
	api.KindVolumeFlatten: api.FlattenArgs{Volume: "vg_san/top"},
	api.KindVolumeCopy:    api.CopyArgs{Source: "vg_san/flat", Destination: "vg_san/top", Overwrite: true},
	api.KindVolumeResize:  api.ResizeArgs{Volume: "vg_san/top", Size: 1 << 40}, // it then needs a larger cache
}

// registerWithOverlays registers vm1 with further disks, which are overlays of one template.
func registerWithOverlays(s *rig.BackupSim, overlays ...string) {
	s.AddGuest(1)
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/flat", Size: 1 << 20, Thin: true})
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/base", Size: 1 << 20, Thin: true})
	s.Must(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/base"})
	for _, volume := range overlays {
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: volume, Backing: "vg_san/base", Thin: true})
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: volume, Persistent: true})
	}
	s.Must(api.KindGuestRegister, rig.VM1Args)
}

// whileRecordIsLocked interrupts a guest.set on kvm-b once that has locked the record of vm1.
func whileRecordIsLocked(s *rig.BackupSim, do func()) {
	s.Cluster.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
		if d.Host == s.B && p.After && strings.HasPrefix(p.What, "lvchange -aey vg_san/virtlvm-record") {
			s.Cluster.At.Set(nil)
			do()
		}
	})
	require.Empty(s.T, s.Submit("kvm-b", api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Memory: 64 << 20}).Error)
}

func TestAVolumeCommandCausesNoConflictingEdit(t *testing.T) {
	suite.Ordinary(t)
	const locked = "another operation on guest vm1 is in progress"
	for kind, args := range commandsOnTop {
		t.Run(kind, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				registerWithOverlays(s, "vg_san/top")
				var beside api.Command
				whileRecordIsLocked(s, func() { beside = s.Submit("kvm-a", kind, args) })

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

func TestAVolumeCommandWaitsForABriefEdit(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range commandsOnTop {
		t.Run(kind, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				registerWithOverlays(s, "vg_san/top")
				ended := make(chan api.Command, 1)
				whileRecordIsLocked(s, func() {
					go func() { ended <- s.Submit("kvm-a", kind, args) }()
					time.Sleep(10 * time.Second)
				})

				beside := <-ended
				assert.Empty(t, beside.Error)
				assert.Empty(t, beside.Warnings)
				s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1"})
			})
		})
	}
}

// slowDefine is a libvirt that takes long to store a definition.
type slowDefine struct{ deps.Virt }

func (v slowDefine) Define(ctx context.Context, xml string) error {
	time.Sleep(10 * time.Second)
	return v.Virt.Define(ctx, xml)
}

func TestSimultaneousEditsOnOneHostAreBothKept(t *testing.T) {
	suite.Ordinary(t)
	slowDown := func(_ *cluster.Host, d *deps.Deps) { d.Virt = slowDefine{d.Virt} }
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		overlays := []string{"vg_san/one", "vg_san/two"}
		registerWithOverlays(s, overlays...)

		var flattens sync.WaitGroup
		for _, volume := range overlays {
			flattens.Go(func() {
				assert.Empty(t, s.Submit("kvm-a", api.KindVolumeFlatten, api.FlattenArgs{Volume: volume}).Error)
			})
		}
		flattens.Wait()

		for _, h := range s.Live() {
			assert.NotContains(t, cluster.HostFile(h, "/etc/libvirt/qemu/vm1.xml"), "vg_san/base", h.Name)
		}
	}, slowDown)
}
