package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

const notZeroed = "; warning: the new space was not zeroed because the storage does not offload zeroing, so a guest can read data of deleted volumes there" +
	" (--zero writes the zeros, --no-zero suppresses this warning)"

func (r *rig) hasOldData(name string) bool {
	return bytes.Contains(r.content(name), []byte(r.c.SAN.OldData))
}

func TestNewSpaceIsZeroed(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		api.Zeroing
		offload, old, warning bool
	}{
		"offloaded":     {offload: true},
		"not offloaded": {old: true, warning: true},
		"--zero":        {Zeroing: api.Zeroing{Zero: true}},
		"--no-zero":     {Zeroing: api.Zeroing{NoZero: true}, offload: true, old: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.c.SAN.OldData, r.c.SAN.OffloadsZeroing = "OLDSECRET", tt.offload
			check := func(volume, result string) {
				assert.Equal(t, tt.old, r.hasOldData(volume), result)
				assert.Equal(t, tt.warning, strings.Contains(result, notZeroed), result)
			}
			check("vg_two/new", r.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: rigSize, Zeroing: tt.Zeroing}))
			grow := api.ResizeArgs{Volume: "vg_san/vm1", Size: rigSize, Add: true, Zeroing: tt.Zeroing}
			check("vg_san/vm1", r.completes(api.KindVolumeResize, grow))
			assert.True(t, bytes.HasPrefix(r.content("vg_san/vm1"), pattern()))
			r.startVM1()
			before := r.content("vg_san/vm1")
			check("vg_san/vm1", r.completes(api.KindVolumeResize, grow))
			assert.True(t, bytes.HasPrefix(r.content("vg_san/vm1"), before))
			assert.Empty(t, r.tags("vg_san/vm1"))
		})
	}
}

var growZeroed = api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rigSize, Zeroing: api.Zeroing{Zero: true}}

// Once the guest has the new size it may write there: no retry zeroes that again.
func TestVolumeResizeZeroedCrashes(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(r *rig) { r.c.SAN.OldData = "OLDSECRET"; r.startVM1() }, func(t *testing.T, r *rig) {
		w, want := r.mustAsk(r.a, api.KindVolumeResize, growZeroed), append(r.content("vg_san/vm1"), make([]byte, rigSize)...)
		w.restart = func() {
			if r.grown > 0 {
				require.False(t, r.hasOldData("vg_san/vm1"))
				want = append(pattern(), pattern()...)
				require.NoError(t, os.WriteFile(r.data("vg_san/vm1"), want, 0o600))
			}
			r.a.StartDaemon()
		}
		v := w.end()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.True(t, bytes.Equal(want, r.content("vg_san/vm1")))
		assert.Empty(t, r.tags("vg_san/vm1"))
	})
}

func TestSpaceInUseIsNotZeroed(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.mortal()
	r.startVM1()
	r.c.SAN.OldData = "written by the guest"
	w := r.mustAsk(r.a, api.KindVolumeResize, growZeroed)
	r.kill.arm(0, "Resize", true)
	w.restart = func() { r.grown = rigSize; r.a.StartDaemon() } // virsh blockresize
	assert.Contains(t, w.end().Reason, "not zeroed because it may be in use")
	assert.True(t, r.hasOldData("vg_san/vm1"))
	assert.Empty(t, r.tags("vg_san/vm1"))
}

func TestCancelledZeroingIsUndone(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	fault(t, r.c, san.Fault{Kind: san.FaultHang, Tool: "blkdiscard"})
	large := growZeroed
	large.Size = 512 << 20
	for kind, args := range map[string]any{api.KindVolumeResize: large, api.KindVolumeCreate: api.CreateArgs{Volume: "vg_two/new", Size: large.Size, Zeroing: large.Zeroing}} {
		w := r.mustAsk(r.a, kind, args)
		w.once()
		_, s := w.once()
		require.Equal(t, "zeroing", s.Progress.Phase)
		w.cancel("test")
		assert.Equal(t, command.NotDone, w.end().Outcome)
	}
	assert.False(t, r.exists("vg_two/new"))
	assert.True(t, bytes.Equal(pattern(), r.content("vg_san/vm1")))
	assert.Empty(t, r.tags("vg_san/vm1"))
}

func TestFailedCopyIsZeroed(t *testing.T) {
	suite.Ordinary(t)
	for kind, tt := range map[string]struct {
		args any
		copy string
	}{api.KindVolumeCopy: {copyArgs, "vg_two/copy"}, api.KindVolumeMove: {moveArgs, "vg_two/vm1"}, api.KindVolumeSnapshot: {snapshotArgs, "vg_two/snap"}} {
		r := newRig(t)
		r.zeroFirst = "vg_two"
		fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "qemu-img", Match: "compare", ExitCode: 1})
		open, _ := gated(r)
		w := r.mustAsk(r.a, kind, tt.args)
		w.once()
		extents := filepath.Join(r.a.dir, "extents") // they outlive the volume
		assert.NoError(t, os.Link(r.data(tt.copy), extents))
		open()
		require.Equal(t, command.NotDone, w.end().Outcome)
		assert.False(t, r.exists(tt.copy))
		left, err := os.ReadFile(extents)
		require.NoError(t, err)
		assert.True(t, bytes.Equal(make([]byte, rigSize), left), kind)
	}
}
