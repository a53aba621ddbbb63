package volume

import (
	"fmt"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestThinCopies(t *testing.T) {
	suite.Ordinary(t)
	suite.SkipWithRace(t)
	raw := func(r *rig.Rig) { r.SparseDisk("raw") }
	thin := func(r *rig.Rig) { rig.SparseImage(r); r.Completes(api.KindVolumeCompact, rig.CompactArgs) }
	running := func(r *rig.Rig) { thin(r); r.StartVM1() }
	bitmap := func(r *rig.Rig) {
		rig.SparseImage(r)
		rig.QEMUTool(r.T, "qemu-img", "bitmap", "--add", r.Data("vg_san/vm1"), "b")
	}
	target := func(first func(*rig.Rig)) func(*rig.Rig) {
		return func(r *rig.Rig) {
			first(r)
			r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/copy", Size: 1 << 20, Thin: true})
		}
	}
	move, clone, across, over := rig.MoveArgs, rig.CloneArgs, rig.WithVolumes, rig.CopyArgs
	move.Thin, clone.Thin, across.Thin, over.Overwrite = true, true, true, true
	for name, tt := range map[string]struct {
		before func(*rig.Rig)
		kind   string
		args   any
		to     string
		mib    int64
	}{
		"move raw":         {raw, api.KindVolumeMove, move, "vg_two/vm1", 20},
		"move qcow2":       {rig.SparseImage, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Thin: true}, "vg_two/vm1", 20},
		"move bytewise":    {bitmap, api.KindVolumeMove, move, "vg_two/vm1", 28},
		"move thin":        {thin, api.KindVolumeMove, rig.MoveArgs, "vg_two/vm1", 20},
		"move live":        {running, api.KindVolumeMove, rig.MoveArgs, "vg_two/vm1", 20},
		"move to host":     {rig.SparseImage, api.KindGuestMove, across, "vg_two/vm1", 28},
		"clone raw":        {raw, api.KindGuestClone, clone, "vg_san/new-vda", 20},
		"clone bytewise":   {bitmap, api.KindGuestClone, clone, "vg_san/new-vda", 28},
		"clone thin":       {thin, api.KindGuestClone, rig.CloneArgs, "vg_san/new-vda", 20},
		"copy":             {thin, api.KindVolumeCopy, rig.CopyArgs, "vg_two/copy", 20},
		"overwrite, raw":   {target(raw), api.KindVolumeCopy, over, "vg_two/copy", 20},
		"overwrite, qcow2": {target(rig.SparseImage), api.KindVolumeCopy, over, "vg_two/copy", 28},
		"snapshot":         {thin, api.KindVolumeSnapshot, rig.SnapshotArgs, "vg_two/snap", 20},
		"snapshot live":    {running, api.KindVolumeSnapshot, rig.SnapshotArgs, "vg_two/snap", 20},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			tt.before(r)
			r.Completes(tt.kind, tt.args)
			r.ThinCopy(tt.to, tt.mib)
		})
	}
}

func TestThinLifeCycle(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	const name = "vg_two/thin"
	r.Rejects(api.KindVolumeCreate, api.CreateArgs{Volume: name, Size: 1 << 30, Thin: true, Format: "raw"}, "must be qcow2")
	r.Rejects(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b", Thin: true}, "requires --to-vg")
	r.Rejects(api.KindVolumeCompact, rig.CompactArgs, "is raw")
	r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: name, Size: rig.ThinVirtual, Thin: true})
	r.Completes(api.KindVolumeResize, api.ResizeArgs{Volume: name, Size: 100 << 30})
	rig.QEMUTool(t, "qemu-io", "-c", "write -P 7 99G 1M", r.Data(name))
	r.Completes(api.KindVolumeErase, api.EraseArgs{Volume: name})
	rig.QEMUTool(t, "qemu-io", "-f", "qcow2", "-c", "read -P 0 99G 1M", r.Data(name))
	views, err := r.B.Engine().Volumes(ctx, "vg_two")
	require.NoError(t, err)
	assert.Equal(t, []int64{100 << 30, 20 << 20, 256 << 10}, []int64{views[0].VirtualSize, views[0].Size, views[0].Used})

	assert.Empty(t, r.B.Engine().Status(ctx).Problems)
	_, err = r.Cluster.SAN.AddLV("vg_two", san.LVSpec{Name: "filler", Size: r.LookUp(name).VGFree})
	require.NoError(t, err)
	r.B.Engine().Survey(ctx)
	r.B.Engine().SurveySpace(ctx)
	assert.Contains(t, fmt.Sprint(r.B.Engine().Status(ctx).Problems), "vg_two is full")
}

func TestCompactKeepsOverlayAndBitmap(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.SparseDisk("raw")
	r.Completes(api.KindVolumeTemplate, rig.TemplateArgs)
	r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/top", Backing: "vg_san/vm1"})
	opts, _ := r.Images.Open("/dev/vg_san/top", "qcow2")
	rig.QEMUTool(t, "qemu-img", "bitmap", "--add", r.Data("vg_san/top"), "b")
	rig.QEMUTool(t, "qemu-io", "--image-opts", opts, "-c", "write -P 0 0 8M", "-c", "write -P 0 40M 512k", "-c", "write -P 9 50M 1M")
	assert.Contains(t, r.Completes(api.KindVolumeCompact, api.CompactArgs{Volume: "vg_san/top"}), "to 20.00 MiB")
	opts, info := r.Images.Open("/dev/vg_san/top", "qcow2")
	assert.Len(t, info.Specific.Data.Bitmaps, 1)
	assert.Equal(t, "/dev/vg_san/vm1", info.Backing)
	rig.QEMUTool(t, "qemu-io", "--image-opts", opts, "-c", "read -P 0 40M 512k", "-c", "read -P 7 41472k 512k", "-c", "read -P 9 50M 1M")
}

func TestCompactKeepsInternalSnapshots(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.SparseImage(r)
	rig.QEMUTool(t, "qemu-img", "snapshot", "-c", "s", r.Data("vg_san/vm1"))
	assert.Contains(t, r.Completes(api.KindVolumeCompact, rig.CompactArgs), "it has internal snapshots")
	rig.QEMUTool(t, "qemu-img", "snapshot", "-a", "s", r.Data("vg_san/vm1"))
	r.ThinCopy("vg_san/vm1", 28)
	r.StartVM1()
	r.Rejects(api.KindVolumeCompact, rig.CompactArgs, "shut down the guest")
}

func TestCompactSurvivesCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, rig.SparseImage, func(t *testing.T, r *rig.Rig) {
		if v := r.MustAsk(r.A, api.KindVolumeCompact, rig.CompactArgs).End(); v.Outcome != command.Done {
			require.Contains(t, v.Reason, "before the job started")
			assert.Empty(t, r.Tags("vg_san/vm1"))
			assert.False(t, r.Exists("vg_san/virtlvm-compact-"+r.LookUp("vg_san/vm1").ID.LV))
			rig.QEMUTool(t, "qemu-io", "-r", "-f", "qcow2", "-c", "read -P 7 40M 1M", r.Data("vg_san/vm1"))
			r.Released(r.A)
			return
		}
		rig.Compacted(r)
		r.Released(r.A)
	})
}

// The host of a compaction has failed while it overwrote the image.
func TestCompactResumesOnAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.SparseImage(r)
	scratch := "virtlvm-compact-" + r.LookUp("vg_san/vm1").ID.LV
	_, err := r.Cluster.SAN.AddLV("vg_san", san.LVSpec{
		Name: scratch, Size: rig.Size, Tags: []string{"virtlvm.compacts=vm1", model.TagCommand + "kvm-c-1", model.TagIncomplete + "kvm-c-1"},
	})
	require.NoError(t, err)
	scratch = "vg_san/" + scratch
	rig.QEMUTool(t, "qemu-img", "convert", "-O", "qcow2", r.Data("vg_san/vm1"), r.Data(scratch))
	require.NoError(t, os.Truncate(r.Data(scratch), rig.Size))
	rig.QEMUTool(t, "qemu-io", "-f", "raw", "-c", "write -P 1 0 1M", r.Data("vg_san/vm1"))
	require.Zero(t, r.A.LVM.Exec(ctx, []string{
		"lvchange", "--addtag", model.TagIncomplete + "kvm-c-1", "--addtag", model.TagCompacting, "vg_san/vm1",
	}, io.Discard, io.Discard))

	r.Rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: scratch}, "only complete copy")
	r.Rejects(api.KindVolumeCopy, rig.CopyArgs, "virtlvm volume compact vg_san/vm1")
	r.Completes(api.KindVolumeCompact, rig.CompactArgs)
	rig.Compacted(r)
}

func TestBackupBitmapsDoNotObstruct(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.SparseImage(r)
	rig.QEMUTool(t, "qemu-img", "bitmap", "--add", r.Data("vg_san/vm1"), "virtlvm-1")
	r.Completes(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/raw", ToFormat: "raw"})
	rig.QEMUTool(t, "qemu-img", "bitmap", "--add", r.Data("vg_san/vm1"), "foreign")
	r.Rejects(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/x", ToFormat: "raw"}, "dirty bitmaps (1)")
	for _, step := range []struct{ size, left int }{{80 << 20, 2}, {32 << 20, 1}} {
		r.Completes(api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: int64(step.size), Shrink: true})
		_, info := r.Images.Open("/dev/vg_san/vm1", "qcow2")
		assert.Len(t, info.Specific.Data.Bitmaps, step.left)
	}
}

func TestOnlyACompactionTakesFromTheReserve(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range map[string]any{
		api.KindVolumeCompact:  rig.CompactArgs,
		api.KindVolumeRelocate: api.RelocateArgs{Guest: "vm1", Volumes: []string{"vg_san/vm1"}, Compact: true},
	} {
		t.Run(kind, func(t *testing.T) {
			r := rig.New(t)
			rig.SparseImage(r)
			r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/growing", Size: 10 << 40, Thin: true})
			r.A.ReservePercent.Set(100)

			r.Rejects(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/other", Size: rig.Size}, "not enough free space")
			assert.NotContains(t, r.Completes(kind, args), "free space")
			views, err := r.A.Engine().Volumes(ctx, "vg_san")
			require.NoError(t, err)
			isCompacted := func(v api.Volume) bool { return v.VirtualSize == rig.ThinVirtual && v.Size <= 20<<20 }
			assert.True(t, slices.ContainsFunc(views, isCompacted), "%+v", views)
		})
	}
}
