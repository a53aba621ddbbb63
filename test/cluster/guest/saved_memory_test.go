package guest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

const outdatedMemory = "its saved memory is outdated"

// stampVM1 runs a host's stamper until vm1 has a new stamp.
func stampVM1(r *rig.Rig, h *cluster.Host) {
	r.T.Helper()
	running, stop := context.WithTimeout(ctx, cluster.Patience)
	defer stop()
	h.Node().Memory.Renew(cluster.UUID(1))
	h.Node().Memory.Run(running, func(_ context.Context, _, stamp string) error {
		defer stop()
		element := func(live []byte) (string, error) { return domain.StampXML(live, stamp) }
		err := h.Virt.SetLiveMetadata(ctx, "vm1", domain.StampPrefix, domain.StampNamespace, element)
		assert.NoError(r.T, err)
		return err
	})
	require.ErrorIs(r.T, running.Err(), context.Canceled)
}

// imageOfVM1 is 'virsh save vm1'.
func imageOfVM1(r *rig.Rig, h *cluster.Host) fakevirt.Image {
	r.T.Helper()
	stampVM1(r, h)
	image, err := h.Virt.SaveImage(ctx, "vm1")
	require.NoError(r.T, err)
	return image
}

func memoryWarned(h *cluster.Host) bool {
	return strings.Contains(fmt.Sprint(h.Engine().Status(ctx).Events), "cannot be verified")
}

func TestSavedMemoryResumesOnce(t *testing.T) {
	suite.Ordinary(t)
	for name, prepare := range map[string]func(*rig.Rig){
		"unregistered": func(*rig.Rig) {},
		"registered": func(r *rig.Rig) {
			r.Completes(api.KindGuestRegister, rig.VM1Args)
			r.Sync()
		},
		"thin pool": func(r *rig.Rig) {
			for _, command := range []string{
				"lvcreate --type thin-pool -L 8m -n pool vg_san", "lvcreate -V 8m --thinpool pool -n t1 vg_san", "lvchange -an vg_san/t1 vg_san/pool",
			} {
				_, err := r.A.Run(strings.Fields(command)...)
				require.NoError(r.T, err, command)
			}
			r.RedefineVM1(cluster.Disk{Path: "t1"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			prepare(r)
			r.StartOn(r.A)
			first := imageOfVM1(r, r.A)
			require.NoError(t, r.B.Virt.RestoreImage(ctx, first))
			second := imageOfVM1(r, r.B)
			require.ErrorContains(t, r.A.Virt.RestoreImage(ctx, first), outdatedMemory)
			require.NoError(t, r.A.Virt.RestoreImage(ctx, second))
			require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
			require.ErrorContains(t, r.B.Virt.RestoreImage(ctx, second), outdatedMemory)
			assert.False(t, memoryWarned(r.A) || memoryWarned(r.B))
			r.StartOn(r.B)
		})
	}
}

func TestSavedMemoryResumesOnAHostThatMissesALUN(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "far", 4<<20)
	require.NoError(t, r.Cluster.SAN.PlaceOnSecondLUN("vg_san", "far"))
	r.StartOn(r.A)
	require.NoError(t, r.A.LVM.SetLUN("vg_san", san.LUNAbsent))

	image := imageOfVM1(r, r.A)
	require.NoError(t, r.A.Virt.RestoreImage(ctx, image))
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	require.ErrorContains(t, r.B.Virt.RestoreImage(ctx, image), outdatedMemory)
	frozen, err := r.Cluster.SAN.Frozen("vg_san")
	require.NoError(t, err)
	assert.False(t, frozen || memoryWarned(r.A))
}

func TestSavedMemoryIsOutdatedByEveryWriter(t *testing.T) {
	suite.Ordinary(t)
	for name, write := range map[string]func(*rig.Rig){
		"boot": func(r *rig.Rig) { r.RunOnce(r.B) },
		"another guest": func(r *rig.Rig) {
			r.DefineOn(r.B, cluster.XML("other", cluster.UUID(2), cluster.Disk{Path: "vm1"}))
			require.NoError(r.T, r.B.Virt.Start(ctx, "other"))
			require.NoError(r.T, r.B.Virt.Destroy(ctx, "other"))
		},
		"run": func(r *rig.Rig) {
			require.NoError(r.T, cluster.StartTool(r.A, cluster.FirstTool, cluster.WholeGuest))
			require.Empty(r.T, cluster.ExitTool(r.T, r.A, cluster.FirstTool))
		},
		"activation": func(r *rig.Rig) {
			request := api.VolumeRequest{Volume: "vg_san/vm1"}
			c, err := r.B.Engine().Activate(ctx, request, "root")
			require.NoError(r.T, err)
			assert.Contains(r.T, c.Outcome, "can no longer resume")
			_, err = r.B.Engine().Deactivate(ctx, request, "root")
			require.NoError(r.T, err)
		},
		"overwrite": func(r *rig.Rig) {
			r.AddVolume("vg_san", "monday", rig.Size)
			r.Completes(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/monday", Destination: "vg_san/vm1", Overwrite: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.StartOn(r.A)
			image := imageOfVM1(r, r.A)
			write(r)
			require.ErrorContains(t, r.A.Virt.RestoreImage(ctx, image), outdatedMemory)

			r.ChangeLV("--addtag", model.TagAnyMemory, "vg_san/vm1")
			require.NoError(t, r.A.Virt.RestoreImage(ctx, image))
			assert.True(t, memoryWarned(r.A))
			assert.NotContains(t, r.AllTags("vg_san/vm1"), model.TagAnyMemory)
		})
	}
}

func TestSavedMemoryWithoutADaemon(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.A)
	stampVM1(r, r.A)
	r.A.StopDaemon()
	image, err := r.A.Virt.SaveImage(ctx, "vm1")
	require.NoError(t, err)
	r.A.StartDaemon()
	cluster.AwaitMode(t, r.A, "un")
	require.NoError(t, r.B.Virt.RestoreImage(ctx, image))
	assert.False(t, memoryWarned(r.B))
}

func TestSavedMemoryOfASnapshotIsRefused(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.A)
	stampVM1(r, r.A)
	snapshot, err := r.A.Virt.SnapshotMemory(ctx, "vm1")
	require.NoError(t, err)
	image := imageOfVM1(r, r.A)
	require.ErrorContains(t, r.A.Virt.RestoreImage(ctx, snapshot), outdatedMemory)
	require.NoError(t, r.A.Virt.RestoreImage(ctx, image))
}

func TestSavedMemoryOfAnEarlierRelease(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.NoError(t, r.A.Virt.Restore(ctx, "vm1")) // neither a stamp nor a mark
	assert.True(t, memoryWarned(r.A))
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	require.ErrorContains(t, r.B.Virt.Restore(ctx, "vm1"), outdatedMemory)
}

func TestSavedMemoryMarkThatAStartHasMissed(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.A)
	r.ChangeLV("--addtag", model.TagMemory+"1:saved:"+cluster.UUID(2)+":A.1:1:2", "vg_san/vm1")
	r.A.StopDaemon()
	r.A.StartDaemon()
	voided := func() bool { return strings.Contains(fmt.Sprint(r.AllTags("vg_san/vm1")), ":written:") }
	require.Eventually(t, voided, cluster.Patience, 20*time.Millisecond)
}

// A compaction locks the volume exclusively.
func TestSavedMemorySurvivesACompaction(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.SparseImage(r)
	r.StartOn(r.A)
	image := imageOfVM1(r, r.A)
	m := r.Manage()
	defer m.End()
	m.Until(t, m.Ask(t, api.KindVolumeCompact, rig.CompactArgs).ID, model.StateCompleted)
	cluster.AwaitMode(t, r.A, "un")
	require.NoError(t, r.A.Virt.RestoreImage(ctx, image))
	assert.False(t, memoryWarned(r.A))
}

// A memory snapshot ends with a resume, which can come while the call for an earlier stamp is under way.
func TestResumeDuringAStampRenewsIt(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.A)
	memory := r.A.Node().Memory
	running, stop := context.WithTimeout(ctx, cluster.Patience)
	defer stop()

	var stamps []string
	memory.Run(running, func(_ context.Context, uuid, stamp string) error {
		stamps = append(stamps, stamp)
		if len(stamps) == 1 {
			memory.Renew(uuid)
		} else {
			stop()
		}
		return nil
	})

	require.Len(t, stamps, 2)
	assert.NotEqual(t, stamps[0], stamps[1])
}

// These images have no stamp, as after 'virsh save --xml', and no known file time.
func TestUnstampedMemoryResumesOnlyFromTheFirstSave(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.A)
	require.NoError(t, r.A.Virt.Save(ctx, "vm1"))
	require.NoError(t, r.B.Virt.Restore(ctx, "vm1"))
	imageOfVM1(r, r.B)
	require.ErrorContains(t, r.A.Virt.Restore(ctx, "vm1"), "neither the stamp nor the file time")
	r.RunOnce(r.A)
	require.ErrorContains(t, r.A.Virt.Restore(ctx, "vm1"), outdatedMemory)
}

func TestUnmarkedMemoryIsOutdatedByARunOnAnyHost(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.RunOnce(r.B)
	require.ErrorContains(t, r.B.Virt.Restore(ctx, "vm1"), outdatedMemory)
	require.ErrorContains(t, r.A.Virt.Restore(ctx, "vm1"), outdatedMemory)
}

func TestSavedMemoryOfASnapshotWithoutADaemonIsRefused(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.A)
	stampVM1(r, r.A)
	r.A.StopDaemon()
	time.Sleep(2 * time.Millisecond) // the times are in milliseconds
	require.NoError(t, r.A.Virt.Suspend(ctx, "vm1"))
	snapshot, err := r.A.Virt.SnapshotMemory(ctx, "vm1")
	require.NoError(t, err)
	require.NoError(t, r.A.Virt.Resume(ctx, "vm1"))
	require.NoError(t, r.A.Virt.Save(ctx, "vm1"))
	r.A.StartDaemon()
	cluster.AwaitMode(t, r.A, "un")
	require.ErrorContains(t, r.A.Virt.RestoreImage(ctx, snapshot), "its saved memory may be outdated")
}
