package commands

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestCommandResults(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	const name = "vg_san/new"
	created := rig.ResultOf[api.VolumeResult](r, api.KindVolumeCreate, api.CreateArgs{Volume: name, Size: rig.Size - 1})
	v, err := r.A.Engine().Lookup(ctx, name)
	require.NoError(t, err)
	want := api.VolumeResult{Volume: name, Path: "/dev/" + name, Format: "raw", UUID: v.ID.LV, Size: rig.Size, VirtualSize: rig.Size}
	assert.Equal(t, want, created)

	want.Size, want.VirtualSize = 2*rig.Size, 2*rig.Size
	assert.Equal(t, want, rig.ResultOf[api.VolumeResult](r, api.KindVolumeResize, api.ResizeArgs{Volume: name, Size: rig.Size, Add: true}))
	assert.Equal(t, "qcow2", rig.ResultOf[api.VolumeResult](r, api.KindVolumeCopy,
		api.CopyArgs{Source: name, Destination: "vg_two/q", ToFormat: "qcow2"}).Format)
	assert.Equal(t, api.SnapshotResult{Volume: name, To: "vg_two/s"},
		rig.ResultOf[api.SnapshotResult](r, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: name, To: "vg_two/s"}))

	disk := api.DiskResult{Guest: "vm1", Volume: name, Target: "vdb", Config: true}
	assert.Equal(t, disk, rig.ResultOf[api.DiskResult](r, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: name}))
	assert.Equal(t, disk, rig.ResultOf[api.DiskResult](r, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"}))
	assert.Equal(t, api.EraseResult{Volume: name, Size: 2 * rig.Size, Deleted: true},
		rig.ResultOf[api.EraseResult](r, api.KindVolumeDelete, api.DeleteArgs{Volume: name}))

	moved := api.MoveResult{Guest: "vm1", Disks: []api.MovedDisk{{From: "vg_san/vm1", To: "vg_two/vm1", Target: "vda", Format: "raw"}}}
	assert.Equal(t, moved, rig.ResultOf[api.MoveResult](r, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"}))
	assert.Equal(t, api.MoveResult{Guest: "vm1", Host: "kvm-b"},
		rig.ResultOf[api.MoveResult](r, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}))
}
