package volume

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func hasOldData(r *rig.Rig, name string) bool {
	return bytes.Contains(r.Content(name), []byte(r.Cluster.SAN.OldData))
}

func TestNewSpaceIsZeroed(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		api.Zeroing
		old bool
	}{
		"default":   {},
		"--zero":    {Zeroing: api.Zeroing{Zero: true}},
		"--no-zero": {Zeroing: api.Zeroing{NoZero: true}, old: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.Cluster.SAN.OldData = "OLDSECRET"
			deleteGuestData(r, "vg_san")
			deleteGuestData(r, "vg_two")
			check := func(volume, result string) {
				assert.Equal(t, tt.old, hasOldData(r, volume), result)
				assert.Equal(t, tt.old, showsDeleted(r.Content(volume)), result)
				assert.NotContains(t, result, "warning")
			}
			check("vg_two/new", r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: rig.Size, Zeroing: tt.Zeroing}))
			grow := api.ResizeArgs{Volume: "vg_san/vm1", Size: rig.Size, Add: true, Zeroing: tt.Zeroing}
			check("vg_san/vm1", r.Completes(api.KindVolumeResize, grow))
			assert.True(t, bytes.HasPrefix(r.Content("vg_san/vm1"), rig.Pattern()))
			r.StartVM1()
			before := r.Content("vg_san/vm1")
			check("vg_san/vm1", r.Completes(api.KindVolumeResize, grow))
			assert.True(t, bytes.HasPrefix(r.Content("vg_san/vm1"), before))
			assert.Empty(t, r.Tags("vg_san/vm1"))
		})
	}
}

var growZeroed = api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size}

// Once the guest has the new size it may write there: no retry zeroes that again.
func TestVolumeResizeZeroedCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) { r.Cluster.SAN.OldData = "OLDSECRET"; r.StartVM1() }, func(t *testing.T, r *rig.Rig) {
		w, want := r.MustAsk(r.A, api.KindVolumeResize, growZeroed), append(r.Content("vg_san/vm1"), make([]byte, rig.Size)...)
		w.Restart = func() {
			if r.Grown > 0 {
				require.False(t, hasOldData(r, "vg_san/vm1"))
				want = append(rig.Pattern(), rig.Pattern()...)
				require.NoError(t, os.WriteFile(r.Data("vg_san/vm1"), want, 0o600))
			}
			r.A.StartDaemon()
		}
		v := w.End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.True(t, bytes.Equal(want, r.Content("vg_san/vm1")))
		assert.Empty(t, r.Tags("vg_san/vm1"))
	})
}

func TestSpaceInUseIsNotZeroed(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.MakeMortal()
	r.StartVM1()
	r.Cluster.SAN.OldData = "written by the guest"
	w := r.MustAsk(r.A, api.KindVolumeResize, growZeroed)
	r.Kill.Arm(0, "Resize", true)
	w.Restart = func() { r.Grown = rig.Size; r.A.StartDaemon() } // virsh blockresize
	assert.Contains(t, w.End().Reason, "not zeroed because it may be in use")
	assert.True(t, hasOldData(r, "vg_san/vm1"))
	assert.Empty(t, r.Tags("vg_san/vm1"))
}

func TestCancelledZeroingIsUndone(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: "blkdiscard"})
	large := growZeroed
	large.Size = 512 << 20
	for kind, args := range map[string]any{
		api.KindVolumeResize: large, api.KindVolumeCreate: api.CreateArgs{Volume: "vg_two/new", Size: large.Size},
	} {
		w := r.MustAsk(r.A, kind, args)
		w.Once()
		_, s := w.Once()
		require.Equal(t, "zeroing", s.Progress.Phase)
		w.Cancel("test")
		assert.Equal(t, command.NotDone, w.End().Outcome)
	}
	assert.False(t, r.Exists("vg_two/new"))
	assert.True(t, bytes.Equal(rig.Pattern(), r.Content("vg_san/vm1")))
	assert.Empty(t, r.Tags("vg_san/vm1"))
}

func TestFailedCopyIsZeroed(t *testing.T) {
	suite.Ordinary(t)
	for kind, tt := range map[string]struct {
		args any
		copy string
	}{
		api.KindVolumeCopy: {rig.CopyArgs, "vg_two/copy"}, api.KindVolumeMove: {rig.MoveArgs, "vg_two/vm1"},
		api.KindVolumeSnapshot: {rig.SnapshotArgs, "vg_two/snap"},
	} {
		r := rig.New(t)
		r.ZeroFirst = "vg_two"
		cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "compare", ExitCode: 1})
		open, _ := rig.Gated(r)
		w := r.MustAsk(r.A, kind, tt.args)
		w.Once()
		extents := filepath.Join(r.A.Dir, "extents") // they outlive the volume
		assert.NoError(t, os.Link(r.Data(tt.copy), extents))
		open()
		require.Equal(t, command.NotDone, w.End().Outcome)
		assert.False(t, r.Exists(tt.copy))
		left, err := os.ReadFile(extents)
		require.NoError(t, err)
		assert.True(t, bytes.Equal(make([]byte, rig.Size), left), kind)
	}
}
