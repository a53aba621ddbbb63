package guest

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

// The guest runs on a silent host with the volume vm1, and the only definition that can be read has other disks.
func TestOneFreeLeaseDoesNotProveAGuestStopped(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		disks []string
		tags  map[string]string
	}{
		"a free disk comes first": {disks: []string{"data", "vm1"}},
		"its disk is detached":    {disks: []string{"data"}, tags: map[string]string{"vm1": model.TagGuest + cluster.UUID(1)}},
		"a disk is superseded":    {disks: []string{"old", "data"}, tags: map[string]string{"old": model.TagSuperseded}},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.SetMemory(r.A, 1024)
			r.AddVolume("vg_san", "data", rig.Size)
			r.AddVolume("vg_san", "old", rig.Size)
			r.StartOn(r.B)
			var disks []cluster.Disk
			for _, lv := range tt.disks {
				disks = append(disks, cluster.Disk{Path: lv})
			}
			cluster.Define(t, r.A, "vm1", 1, disks...)
			for lv, tag := range tt.tags {
				r.Tag("vg_san/"+lv, tag)
			}
			r.B.StopDaemon()

			for kind, args := range map[string]any{
				api.KindGuestStop:  api.StopArgs{Guest: "vm1", Force: true},
				api.KindGuestStart: api.StartArgs{Guest: "vm1"},
			} {
				_, err := r.SubmitAsCLI(r.A, kind, args)
				require.ErrorContains(t, err, "cannot determine whether guest vm1 is running", kind)
				assert.ErrorContains(t, err, "kvm-b", kind)
			}
		})
	}
}
