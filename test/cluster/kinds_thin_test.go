package cluster

import (
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestThinCopies(t *testing.T) {
	suite.Shortened(t)
	suite.SkipWithRace(t)
	raw := func(r *rig) { r.sparseDisk("raw") }
	thin := func(r *rig) { sparseImage(r); r.completes(api.KindVolumeCompact, compactArgs) }
	running := func(r *rig) { thin(r); r.startVM1() }
	bitmap := func(r *rig) { sparseImage(r); qemuTool(r.t, "qemu-img", "bitmap", "--add", r.data("vg_san/vm1"), "b") }
	target := func(first func(*rig)) func(*rig) {
		return func(r *rig) {
			first(r)
			r.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/copy", Size: 1 << 20, Thin: true})
		}
	}
	move, clone, across, over := moveArgs, cloneArgs, withVolumes, copyArgs
	move.Thin, clone.Thin, across.Thin, over.Overwrite = true, true, true, true
	for name, tt := range map[string]struct {
		before func(*rig)
		kind   string
		args   any
		to     string
		mib    int64
	}{
		"move raw":         {raw, api.KindVolumeMove, move, "vg_two/vm1", 20},
		"move qcow2":       {sparseImage, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Thin: true}, "vg_two/vm1", 20},
		"move bytewise":    {bitmap, api.KindVolumeMove, move, "vg_two/vm1", 28},
		"move thin":        {thin, api.KindVolumeMove, moveArgs, "vg_two/vm1", 20},
		"move live":        {running, api.KindVolumeMove, moveArgs, "vg_two/vm1", 20},
		"move to host":     {sparseImage, api.KindGuestMove, across, "vg_two/vm1", 28},
		"clone raw":        {raw, api.KindGuestClone, clone, "vg_san/new-vda", 20},
		"clone bytewise":   {bitmap, api.KindGuestClone, clone, "vg_san/new-vda", 28},
		"clone thin":       {thin, api.KindGuestClone, cloneArgs, "vg_san/new-vda", 20},
		"copy":             {thin, api.KindVolumeCopy, copyArgs, "vg_two/copy", 20},
		"overwrite, raw":   {target(raw), api.KindVolumeCopy, over, "vg_two/copy", 20},
		"overwrite, qcow2": {target(sparseImage), api.KindVolumeCopy, over, "vg_two/copy", 28},
		"snapshot":         {thin, api.KindVolumeSnapshot, snapshotArgs, "vg_two/snap", 20},
		"snapshot live":    {running, api.KindVolumeSnapshot, snapshotArgs, "vg_two/snap", 20},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			tt.before(r)
			r.completes(tt.kind, tt.args)
			r.thinCopy(tt.to, tt.mib)
		})
	}
}

func TestThinLifeCycle(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.images = &realImages{r: r}
	const name = "vg_two/thin"
	r.rejects(api.KindVolumeCreate, api.CreateArgs{Volume: name, Size: 1 << 30, Thin: true, Format: "raw"}, "must be qcow2")
	r.rejects(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b", Thin: true}, "requires --to-vg")
	r.rejects(api.KindVolumeCompact, compactArgs, "is raw")
	r.completes(api.KindVolumeCreate, api.CreateArgs{Volume: name, Size: thinVirtual, Thin: true})
	r.completes(api.KindVolumeResize, api.ResizeArgs{Volume: name, Size: 100 << 30})
	qemuTool(t, "qemu-io", "-c", "write -P 7 99G 1M", r.data(name))
	r.completes(api.KindVolumeErase, api.EraseArgs{Volume: name})
	qemuTool(t, "qemu-io", "-f", "qcow2", "-c", "read -P 0 99G 1M", r.data(name))
	views, err := r.b.Engine().Volumes(ctx, "vg_two")
	require.NoError(t, err)
	assert.Equal(t, []int64{100 << 30, 20 << 20, 256 << 10}, []int64{views[0].VirtualSize, views[0].Size, views[0].Used})

	assert.Empty(t, r.b.Engine().Status(ctx).Problems)
	_, err = r.c.SAN.AddLV("vg_two", san.LVSpec{Name: "filler", Size: r.lookUp(name).VGFree})
	require.NoError(t, err)
	r.b.Engine().Survey(ctx)
	r.b.Engine().SurveySpace(ctx)
	assert.Contains(t, fmt.Sprint(r.b.Engine().Status(ctx).Problems), "vg_two is full")
}

func TestCompactKeepsOverlayAndBitmap(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.sparseDisk("raw")
	r.completes(api.KindVolumeTemplate, templateArgs)
	r.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/top", Backing: "vg_san/vm1"})
	opts, _ := r.images.open("/dev/vg_san/top", "qcow2")
	qemuTool(t, "qemu-img", "bitmap", "--add", r.data("vg_san/top"), "b")
	qemuTool(t, "qemu-io", "--image-opts", opts, "-c", "write -P 0 0 8M", "-c", "write -P 0 40M 512k", "-c", "write -P 9 50M 1M")
	assert.Contains(t, r.completes(api.KindVolumeCompact, api.CompactArgs{Volume: "vg_san/top"}), "to 20.00 MiB")
	opts, info := r.images.open("/dev/vg_san/top", "qcow2")
	assert.Len(t, info.Specific.Data.Bitmaps, 1)
	assert.Equal(t, "/dev/vg_san/vm1", info.Backing)
	qemuTool(t, "qemu-io", "--image-opts", opts, "-c", "read -P 0 40M 512k", "-c", "read -P 7 41472k 512k", "-c", "read -P 9 50M 1M")
}

func TestCompactKeepsInternalSnapshots(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	sparseImage(r)
	qemuTool(t, "qemu-img", "snapshot", "-c", "s", r.data("vg_san/vm1"))
	assert.Contains(t, r.completes(api.KindVolumeCompact, compactArgs), "it has internal snapshots")
	qemuTool(t, "qemu-img", "snapshot", "-a", "s", r.data("vg_san/vm1"))
	r.thinCopy("vg_san/vm1", 28)
	r.startVM1()
	r.rejects(api.KindVolumeCompact, compactArgs, "shut down the guest")
}

func TestCompactSurvivesCrashes(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, sparseImage, func(t *testing.T, r *rig) {
		if v := r.mustAsk(r.a, api.KindVolumeCompact, compactArgs).end(); v.Outcome != command.Done {
			require.Contains(t, v.Reason, "before the job started")
			assert.Empty(t, r.tags("vg_san/vm1"))
			assert.False(t, r.exists("vg_san/virtlvm-compact-"+r.lookUp("vg_san/vm1").ID.LV))
			qemuTool(t, "qemu-io", "-r", "-f", "qcow2", "-c", "read -P 7 40M 1M", r.data("vg_san/vm1"))
			r.released(r.a)
			return
		}
		compacted(r)
		r.released(r.a)
	})
}

// The host of a compaction has failed while it overwrote the image.
func TestCompactResumesOnAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	sparseImage(r)
	scratch := "virtlvm-compact-" + r.lookUp("vg_san/vm1").ID.LV
	_, err := r.c.SAN.AddLV("vg_san", san.LVSpec{Name: scratch, Size: rigSize, Tags: []string{"virtlvm.compacts=vm1", model.TagCommand + "kvm-c-1", model.TagIncomplete + "kvm-c-1"}})
	require.NoError(t, err)
	scratch = "vg_san/" + scratch
	qemuTool(t, "qemu-img", "convert", "-O", "qcow2", r.data("vg_san/vm1"), r.data(scratch))
	require.NoError(t, os.Truncate(r.data(scratch), rigSize))
	qemuTool(t, "qemu-io", "-f", "raw", "-c", "write -P 1 0 1M", r.data("vg_san/vm1"))
	require.Zero(t, r.a.LVM.Exec(ctx, []string{"lvchange", "--addtag", model.TagIncomplete + "kvm-c-1", "--addtag", model.TagCompacting, "vg_san/vm1"}, io.Discard, io.Discard))

	r.rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: scratch}, "only complete copy")
	r.rejects(api.KindVolumeCopy, copyArgs, "virtlvm volume compact vg_san/vm1")
	r.completes(api.KindVolumeCompact, compactArgs)
	compacted(r)
}

func TestBackupBitmapsDoNotObstruct(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	sparseImage(r)
	qemuTool(t, "qemu-img", "bitmap", "--add", r.data("vg_san/vm1"), "virtlvm-1")
	r.completes(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/raw", ToFormat: "raw"})
	qemuTool(t, "qemu-img", "bitmap", "--add", r.data("vg_san/vm1"), "foreign")
	r.rejects(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/x", ToFormat: "raw"}, "dirty bitmaps (1)")
	for _, step := range []struct{ size, left int }{{80 << 20, 2}, {32 << 20, 1}} {
		r.completes(api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: int64(step.size), Shrink: true})
		_, info := r.images.open("/dev/vg_san/vm1", "qcow2")
		assert.Len(t, info.Specific.Data.Bitmaps, step.left)
	}
}
