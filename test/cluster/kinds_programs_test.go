package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// Each LVM program locks and reads the whole VG, so their number decides how long a command takes. The test counts
// those that run on the command's host, in simulated time.
func TestProgramsOfCommands(t *testing.T) {
	t.Parallel()
	idle, spare := func(*rig) {}, func(r *rig) { r.volume("vg_san", "old", rigSize) }
	attached := func(r *rig) { withData(r); r.completes(api.KindGuestAttach, attachArgs) }
	grow := api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rigSize}
	for name, tt := range map[string]struct {
		before           func(*rig)
		kind             string
		args             any
		reports, changes int
	}{
		"create":         {idle, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/new", Size: rigSize}, 3, 2},
		"resize":         {idle, api.KindVolumeResize, grow, 9, 3},
		"resize live":    {(*rig).startVM1, api.KindVolumeResize, grow, 8, 1},
		"copy":           {idle, api.KindVolumeCopy, copyArgs, 10, 5},
		"snapshot":       {idle, api.KindVolumeSnapshot, snapshotArgs, 9, 5},
		"snapshot live":  {(*rig).startVM1, api.KindVolumeSnapshot, snapshotArgs, 10, 3},
		"guest snapshot": {func(r *rig) { r.startVM1(); withSnapshot(r) }, api.KindSnapshotCreate, ofVM1("two"), 4, 4},
		"move":           {idle, api.KindVolumeMove, moveArgs, 15, 8},
		"move live":      {(*rig).startVM1, api.KindVolumeMove, moveArgs, 16, 5},
		"guest move":     {idle, api.KindGuestMove, guestMoveArgs, 15, 8},
		"erase":          {spare, api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/old"}, 10, 4},
		"delete":         {spare, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/old"}, 10, 2},
		"attach":         {withData, api.KindGuestAttach, attachArgs, 6, 1},
		"detach":         {attached, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"}, 2, 1},
		"migrate":        {(*rig).startVM1, api.KindGuestMigrate, migrateArgs, 1, 2},
		"cold migration": {idle, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b", Offline: true}, 4, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.volume("vg_two", "other", rigSize)
				tt.before(r)
				time.Sleep(time.Second)
				synctest.Wait()
				r.a.programs.take()
				r.completes(tt.kind, tt.args)
				ran := r.a.programs.take()
				require.NotEmpty(t, ran)
				assert.LessOrEqual(t, ran["lvs"]+ran["vgs"], tt.reports, "%v", ran)
				assert.LessOrEqual(t, ran["lvchange"]+ran["lvcreate"]+ran["lvextend"]+ran["lvremove"], tt.changes, "%v", ran)
			})
		})
	}
}
