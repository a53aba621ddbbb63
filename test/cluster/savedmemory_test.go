package cluster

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
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

const outdatedMemory = "its saved memory is outdated"

// stampVM1 runs a host's stamper until vm1 has a new stamp.
func (r *rig) stampVM1(h *Host) {
	r.t.Helper()
	running, stop := context.WithTimeout(ctx, patience)
	defer stop()
	h.Node().Memory.Renew(UUID(1))
	h.Node().Memory.Run(running, func(_ context.Context, _, stamp string) error {
		defer stop()
		element := func(live []byte) (string, error) { return domain.StampXML(live, stamp) }
		err := h.Virt.SetLiveMetadata(ctx, "vm1", domain.StampPrefix, domain.StampNamespace, element)
		assert.NoError(r.t, err)
		return err
	})
	require.ErrorIs(r.t, running.Err(), context.Canceled)
}

// imageOfVM1 is 'virsh save vm1'.
func (r *rig) imageOfVM1(h *Host) fakevirt.Image {
	r.t.Helper()
	r.stampVM1(h)
	image, err := h.Virt.SaveImage(ctx, "vm1")
	require.NoError(r.t, err)
	return image
}

func memoryWarned(h *Host) bool {
	return strings.Contains(fmt.Sprint(h.Node().Engine.Health.Events()), "cannot be verified")
}

func TestSavedMemoryResumesOnce(t *testing.T) {
	suite.Ordinary(t)
	for name, prepare := range map[string]func(*rig){
		"unregistered": func(*rig) {},
		"registered": func(r *rig) {
			r.completes(api.KindGuestRegister, vm1Args)
			r.sync()
		},
		"thin pool": func(r *rig) {
			for _, command := range []string{
				"lvcreate --type thin-pool -L 8m -n pool vg_san", "lvcreate -V 8m --thinpool pool -n t1 vg_san", "lvchange -an vg_san/t1 vg_san/pool",
			} {
				_, err := r.a.Run(strings.Fields(command)...)
				require.NoError(r.t, err, command)
			}
			r.redefineVM1(Disk{Path: "t1"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			prepare(r)
			r.startOn(r.a)
			first := r.imageOfVM1(r.a)
			require.NoError(t, r.b.Virt.RestoreImage(ctx, first))
			second := r.imageOfVM1(r.b)
			require.ErrorContains(t, r.a.Virt.RestoreImage(ctx, first), outdatedMemory)
			require.NoError(t, r.a.Virt.RestoreImage(ctx, second))
			require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
			require.ErrorContains(t, r.b.Virt.RestoreImage(ctx, second), outdatedMemory)
			assert.False(t, memoryWarned(r.a) || memoryWarned(r.b))
			r.startOn(r.b)
		})
	}
}

func TestSavedMemoryIsOutdatedByEveryWriter(t *testing.T) {
	suite.Ordinary(t)
	for name, write := range map[string]func(*rig){
		"boot": func(r *rig) { r.runOnce(r.b) },
		"another guest": func(r *rig) {
			r.defineOn(r.b, XML("other", UUID(2), Disk{Path: "vm1"}))
			require.NoError(r.t, r.b.Virt.Start(ctx, "other"))
			require.NoError(r.t, r.b.Virt.Destroy(ctx, "other"))
		},
		"run": func(r *rig) {
			require.NoError(r.t, startTool(r.a, firstTool, wholeGuest))
			require.Empty(r.t, exitTool(r.t, r.a, firstTool))
		},
		"activation": func(r *rig) {
			request := api.VolumeRequest{Volume: "vg_san/vm1"}
			c, err := r.b.Engine().Activate(ctx, request, "root")
			require.NoError(r.t, err)
			assert.Contains(r.t, c.Outcome, "can no longer resume")
			_, err = r.b.Engine().Deactivate(ctx, request, "root")
			require.NoError(r.t, err)
		},
		"overwrite": func(r *rig) {
			r.volume("vg_san", "monday", rigSize)
			r.completes(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/monday", Destination: "vg_san/vm1", Overwrite: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.startOn(r.a)
			image := r.imageOfVM1(r.a)
			write(r)
			require.ErrorContains(t, r.a.Virt.RestoreImage(ctx, image), outdatedMemory)

			r.changeLV("--addtag", model.TagAnyMemory, "vg_san/vm1")
			require.NoError(t, r.a.Virt.RestoreImage(ctx, image))
			assert.True(t, memoryWarned(r.a))
			assert.NotContains(t, r.allTags("vg_san/vm1"), model.TagAnyMemory)
		})
	}
}

func TestSavedMemoryWithoutADaemon(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startOn(r.a)
	r.stampVM1(r.a)
	r.a.StopDaemon()
	image, err := r.a.Virt.SaveImage(ctx, "vm1")
	require.NoError(t, err)
	r.a.StartDaemon()
	ends(t, r.a, "un")
	require.NoError(t, r.b.Virt.RestoreImage(ctx, image))
	assert.False(t, memoryWarned(r.b))
}

func TestSavedMemoryOfASnapshotIsRefused(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startOn(r.a)
	r.stampVM1(r.a)
	snapshot, err := r.a.Virt.SnapshotMemory(ctx, "vm1")
	require.NoError(t, err)
	image := r.imageOfVM1(r.a)
	require.ErrorContains(t, r.a.Virt.RestoreImage(ctx, snapshot), outdatedMemory)
	require.NoError(t, r.a.Virt.RestoreImage(ctx, image))
}

func TestSavedMemoryOfAnEarlierRelease(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	require.NoError(t, r.a.Virt.Restore(ctx, "vm1")) // neither a stamp nor a mark
	assert.True(t, memoryWarned(r.a))
	require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
	require.ErrorContains(t, r.b.Virt.Restore(ctx, "vm1"), outdatedMemory)
}

func TestSavedMemoryAfterAHostWithAnEarlierRelease(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.b.release.Set(firstRelease)
	r.startOn(r.a)
	image := r.imageOfVM1(r.a)
	for _, mode := range []string{"-aey", "-an"} {
		_, err := r.b.Run("lvchange", mode, "vg_san/vm1")
		require.NoError(t, err)
	}
	require.ErrorContains(t, r.a.Virt.RestoreImage(ctx, image), "kvm-b has held vg_san/vm1 since the save")
}

func TestSavedMemoryNeedsItsLastHolder(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startOn(r.a)
	image := r.imageOfVM1(r.a)
	id := fault(t, r.c, san.Fault{Kind: san.FaultExit, Tool: "sanlock", Stderr: "input/output error"})
	require.ErrorContains(t, r.a.Virt.RestoreImage(ctx, image), "cannot read which host last locked vg_san/vm1")
	require.NoError(t, r.c.SAN.ClearFaults(id))
	require.NoError(t, r.a.Virt.RestoreImage(ctx, image))
}

func TestSavedMemoryMarkThatAStartHasMissed(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startOn(r.a)
	r.changeLV("--addtag", model.TagMemory+"1:saved:"+UUID(2)+":A.1:1:2", "vg_san/vm1")
	r.a.StopDaemon()
	r.a.StartDaemon()
	voided := func() bool { return strings.Contains(fmt.Sprint(r.allTags("vg_san/vm1")), ":written:") }
	require.Eventually(t, voided, patience, 20*time.Millisecond)
}

// A compaction locks the volume exclusively.
func TestSavedMemorySurvivesACompaction(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	sparseImage(r)
	r.startOn(r.a)
	image := r.imageOfVM1(r.a)
	m := r.manage()
	defer m.stop()
	m.until(t, m.ask(t, api.KindVolumeCompact, compactArgs).ID, model.StateCompleted)
	ends(t, r.a, "un")
	require.NoError(t, r.a.Virt.RestoreImage(ctx, image))
	assert.False(t, memoryWarned(r.a))
}
