package volume

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// sequence changes with each write of the metadata.
func sequence(m *rig.DiskModel) string {
	out, err := m.A.Run("vgs", "--noheadings", "-o", "vg_seqno", "vg_san")
	require.NoError(m.T, err)
	return out
}

func missLUN(r *rig.Rig, h *cluster.Host) {
	r.AddVolume("vg_san", "far", 4<<20)
	require.NoError(r.T, r.Cluster.SAN.PlaceOnSecondLUN("vg_san", "far"))
	require.NoError(r.T, h.LVM.SetLUN("vg_san", san.LUNAbsent))
}

func requireThawed(r *rig.Rig) {
	frozen, err := r.Cluster.SAN.Frozen("vg_san")
	require.NoError(r.T, err)
	require.False(r.T, frozen)
}

func TestUnchangedGuestWritesNoMetadata(t *testing.T) {
	suite.Ordinary(t)
	for name, change := range map[string]func(*rig.DiskModel){
		"new linked clone": func(*rig.DiskModel) {},
		"snapshot":         func(m *rig.DiskModel) { m.Snapshot("one") },
		"live snapshot": func(m *rig.DiskModel) {
			m.SetPower(true)
			m.Snapshot("one")
			require.NoError(m.T, m.A.Engine().FollowLinks(ctx, cluster.UUID(1)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := rig.LinkedClone(rig.New(t), false)
			change(m)
			before := sequence(m)
			if m.RunningHost() == nil {
				m.SetPower(true)
			}
			m.SetPower(false)
			m.SetPower(true)
			require.NoError(t, fakevirt.Migrate(ctx, m.A.Virt, m.B.Virt, "vm1", fakevirt.MigrateOptions{}))
			require.NoError(t, m.B.Engine().FollowLinks(ctx, cluster.UUID(1)))
			assert.Equal(t, before, sequence(m))
		})
	}
}

func TestLinkedGuestsShareTheirLVMCalls(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		const guests = 8
		r := rig.New(t)
		r.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/vm1", Format: "raw"})
		for i := range guests {
			flat := fmt.Sprint("flat", i)
			r.AddVolume("vg_san", flat, 4<<20)
			cluster.Define(t, r.A, flat, 10+i, cluster.Disk{Path: flat})
			linked := fmt.Sprint("linked", i)
			r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/" + linked, Backing: "vg_san/vm1", Format: "qcow2"})
			cluster.Define(t, r.A, linked, 20+i, cluster.Disk{Path: linked, Format: "qcow2"})
		}
		for _, tool := range []string{"lvs", "vgs", "lvchange"} {
			cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultHang, Tool: tool, For: 300 * time.Millisecond})
		}

		calls := func(prefix string, do func(context.Context, string) error) int {
			r.A.Programs.Take()
			var all sync.WaitGroup
			for i := range guests {
				all.Go(func() { assert.NoError(t, do(ctx, fmt.Sprint(prefix, i))) })
				time.Sleep(time.Millisecond)
			}
			all.Wait()
			time.Sleep(20 * time.Second)
			ran := r.A.Programs.Take()
			return ran["lvs"] + ran["vgs"] + ran["lvchange"]
		}
		assert.LessOrEqual(t, calls("linked", r.A.Virt.Start), 2*calls("flat", r.A.Virt.Start), "starts")
		assert.LessOrEqual(t, calls("linked", r.A.Virt.Destroy), 2*calls("flat", r.A.Virt.Destroy), "stops")
	})
}

func TestPullIsCoveredOnAHostThatCannotWriteMetadata(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	missLUN(m.Rig, m.A)
	losePull(m)
	starts := func() bool { return m.A.Virt.Start(ctx, "vm1") == nil } // the first attempt may only repair the definition
	require.Eventually(t, starts, cluster.Patience, cluster.Patience/100)
	runsWith(m, m.A, 2)
	requireThawed(m.Rig)
}

func TestStartDoesNotWaitToStoreALink(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.ChangeLV("--deltag", m.LookUp("vg_san/top").TagsWith(model.TagLink)[0], "vg_san/top")
	require.NoError(t, m.B.LVM.HoldVGLock("vg_san", "sh", "lvs"))
	attempts, err := m.Cluster.SAN.AddFault(san.Fault{Kind: san.FaultWarnings, Tool: "lvchange", Match: "--addtag"})
	require.NoError(t, err)
	m.SetPower(true)

	faults, err := m.Cluster.SAN.Faults()
	require.NoError(t, err)
	assert.Zero(t, faults[len(faults)-1].Hit, "fault %d counts the tags that would have waited", attempts)

	require.NoError(t, m.B.LVM.ReleaseVGLock("vg_san"))
	require.NoError(t, m.A.Engine().FollowLinks(ctx, cluster.UUID(1)))
	link, found, err := storage.LinkOf(m.LookUp("vg_san/top"))
	require.NoError(t, err)
	assert.True(t, found && !link.Entrusted, "QEMU has the image without the run mark")
}

func TestHostThatMissesALUNChangesNothing(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "spare", 4<<20)
	missLUN(r, r.A)
	for kind, args := range map[string]any{
		api.KindVolumeDelete:   api.DeleteArgs{Volume: "vg_san/spare"},
		api.KindVolumeTemplate: api.TemplateArgs{Volume: "vg_san/spare", Format: "raw"},
		api.KindVolumeCreate:   api.CreateArgs{Volume: "vg_san/new", Size: 4 << 20},
	} {
		verdict, err := r.SubmitAsCLI(r.A, kind, args)
		assert.Contains(t, fmt.Sprint(verdict.Reason, err), "a physical volume is missing", kind)
		requireThawed(r)
	}
	assert.True(t, r.Exists("vg_san/spare"))
}

func TestSnapshotDeletionDoesNotBeginWithoutALUN(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.Snapshot("one")
	missLUN(m.Rig, m.A)
	m.A.Engine().Survey(ctx)
	m.A.Node().WatchLUNs(ctx)
	_, err := m.SubmitAsCLI(m.A, api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
	require.ErrorContains(t, err, "a LUN of volume group vg_san is missing on kvm-a")
	m.SetPower(true)
}

func TestRefusalNamesTheHolderOfTheVGLock(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	require.NoError(t, r.B.LVM.HoldVGLock("vg_san", "ex", "lvremove"))
	const holder = "lvremove (pid 4711) on kvm-b holds the lock of volume group vg_san"
	err := r.A.Virt.Start(ctx, "vm1")
	require.ErrorContains(t, err, holder)
	assert.NotContains(t, err.Error(), "lockstart")
	assert.Contains(t, rig.ProblemsOf(r.A), holder)

	r.B.PowerCut()
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "a program on kvm-b holds the lock of volume group vg_san")
	r.Expire()
	require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
	assert.NotContains(t, rig.ProblemsOf(r.A), "holds the lock")
}
