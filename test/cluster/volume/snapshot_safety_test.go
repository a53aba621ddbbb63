package volume

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// pivotToBase leaves what 'virsh blockcommit vm1 vda --active --pivot' on host a and further writes leave.
func pivotToBase(m *rig.DiskModel) {
	m.SetPower(true)
	for len(m.LayerFiles("vm1")) > 1 {
		require.NoError(m.T, commitAsAdministrator(m.Rig, m.A, "vm1"))
		require.NoError(m.T, m.A.Engine().SyncHolds(ctx, cluster.UUID(1)))
	}
	m.SetPower(false)
	m.Write(9, 0, 5<<16)
}

func commitAsAdministrator(r *rig.Rig, h *cluster.Host, guest string) error {
	r.Images.Pivoted = func() {}
	r.AsQEMU(r.LayerFiles(guest), "qemu-img", "commit", "-d", "-t", "unsafe")
	if err := rig.CommitWithoutGate(h, guest, "vda"); err != nil {
		return err
	}
	if err := h.Virt.CatchUp(ctx, guest, "vda"); err != nil {
		return err
	}
	return h.Virt.Pivot(ctx, guest, "vda")
}

func TestSnapshotDeleteAfterManualPivot(t *testing.T) {
	suite.Ordinary(t)
	for name, remove := range map[string]func(m *rig.DiskModel){
		"submitted on the other host": func(m *rig.DiskModel) {
			m.Submitted(m.B, api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
			m.Submitted(m.B, api.KindSnapshotDelete, rig.SnapshotOfVM1("two"))
		},
		"the guest is undefined where it ran": func(m *rig.DiskModel) {
			m.RemoveDefinition(m.A)
			m.Submitted(m.B, api.KindSnapshotDelete, rig.SnapshotOfVM1("two"))
			m.Submitted(m.B, api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
			m.DefineOn(m.A, []byte(cluster.HostFile(m.B, rig.VM1Definition)))
		},
		"after another snapshot": func(m *rig.DiskModel) {
			m.Submitted(m.B, api.KindSnapshotCreate, rig.SnapshotOfVM1("three"))
			m.Write(7, 4096, 4096)
			for _, name := range []string{"one", "two", "three"} {
				m.Delete(name)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := twoSnapshots(rig.New(t), "raw")
			pivotToBase(m)
			_, err := m.Ask(m.B, api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
			require.ErrorContains(t, err, "is not the one on kvm-a")
			remove(m)
			m.VerifyClean()
			require.NoError(t, m.B.Virt.Start(ctx, "vm1"))
		})
	}
}

func TestSnapshotDeleteKeepsADetachedDiskAfterAPivot(t *testing.T) {
	suite.Ordinary(t)
	m := twoSnapshots(rig.New(t), "raw")
	m.SetPower(true)
	require.NoError(t, commitAsAdministrator(m.Rig, m.A, "vm1"))
	require.NoError(t, m.A.Engine().SyncHolds(ctx, cluster.UUID(1)))
	m.SetPower(false)
	m.Write(9, 0, 4096) // into the layer of snapshot two
	m.RedefineVM1()
	m.Delete("two")
	m.Delete("one")
	m.RedefineVM1(cluster.Disk{Path: "vm1"})
	m.VerifyClean()
}

func TestSnapshotDeleteRefusesAThawedBase(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.Mergeable(r)
	r.ChangeLV("--deltag", model.TagFrozen, "--deltag", model.TagShared, "vg_san/vm1")
	r.Rejects(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"), "could overwrite newer data")
}

func TestSnapshotDeleteKeepsADataVolume(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "raw")
	m.AddVolume("vg_san", "data", rig.Size)
	require.NoError(t, os.WriteFile(m.Data("vg_san/data"), rig.Pattern(), 0o600))
	m.Tag("vg_san/data", "mine")
	m.Snapshot("one")
	attach := api.AttachArgs{Guest: "vm1", Volume: "vg_san/data"}
	m.Completes(api.KindGuestAttach, attach)
	m.Snapshot("two")
	m.Revert("one")
	assert.Contains(t, m.Completes(api.KindSnapshotDelete, rig.SnapshotOfVM1("two")), "vg_san/data is kept")
	assert.True(t, bytes.Equal(rig.Pattern(), m.Content("vg_san/data")))
	assert.Equal(t, []string{"mine"}, m.Tags("vg_san/data"))
	m.Completes(api.KindGuestAttach, attach)
}

func TestSnapshotDeleteAfterBlockPull(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "raw")
	m.Snapshot("one")
	m.Write(1, 0, 4096)
	top := m.Declared(m.A)[0][0]
	_, err := m.A.Run("lvextend", "-L", "32M", top)
	require.NoError(t, err)
	m.SetPower(true)
	require.NoError(t, m.BlockPull(m.A, "vm1", "vda"))
	m.SetPower(false)
	assert.Contains(t, m.Submitted(m.B, api.KindSnapshotDelete, rig.SnapshotOfVM1("one")), "vg_san/vm1 is kept, but its newer data is in "+top)
	assert.Equal(t, []string{model.TagSuperseded}, m.Tags("vg_san/vm1"))
	m.VerifyClean()
	m.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
}

// addOwnOverlay is 'virsh snapshot-create-as --disk-only --no-metadata' onto vg_san/own on host a.
func addOwnOverlay(m *rig.DiskModel) {
	pushOwnOverlay(m)
	require.NoError(m.T, m.A.Engine().SyncHolds(ctx, cluster.UUID(1)))
	m.SetPower(false)
}

func pushOwnOverlay(m *rig.DiskModel) {
	t := m.T
	m.AddVolume("vg_san", "own", 2*rig.Size)
	rig.QEMUTool(t, "qemu-img", "create", "-u", "-f", storage.Qcow2, "-F", m.LayerFiles("vm1")[0].Format, "-b", "/dev/"+m.Declared(m.A)[0][0],
		m.Data("vg_san/own"), "8M")
	m.Images.KeepSize(m.Data("vg_san/own"), 2*rig.Size)
	m.SetPower(true)
	_, err := m.A.Run("lvchange", "-aey", "vg_san/own")
	require.NoError(t, err)
	require.NoError(t, m.A.Virt.PushOverlay(ctx, "vm1", "vda", "/dev/vg_san/own"))
	m.DefineOn(m.A, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "own", Format: storage.Qcow2}))
}

// The guest loses the disk before any command has recorded the overlay, so a repair cannot record it either.
func TestUnrecordedOverlayInAnOutdatedDefinition(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "raw")
	m.Snapshot("one")
	pushOwnOverlay(m)
	m.SetPower(false)
	m.DefineOn(m.B, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "own", Format: storage.Qcow2}))
	m.AddVolume("vg_san", "other", rig.Size)
	m.DefineOn(m.A, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "other"}))
	require.NoError(t, m.A.Virt.Start(ctx, "vm1"))

	_, err := m.Ask(m.A, api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
	require.ErrorContains(t, err, "'virtlvm guest resolve vm1 --keep kvm-a'")

	m.Completes(api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-a"})
	_, err = m.Ask(m.A, api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
	require.ErrorContains(t, err, "vg_san/own, which belongs to no snapshot; delete or flatten that volume first")

	m.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/own"})
	m.Completes(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
}

func TestOwnOverlayProtectsItsBackingImage(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "raw")
	addOwnOverlay(m)
	assert.Contains(t, m.Tags("vg_san/own"), model.TagFormat+storage.Qcow2)
	m.RemoveDefinition(m.A)
	m.RemoveDefinition(m.B)
	m.Rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"}, "is a backing image of vg_san/own")
}

func TestSnapshotDeleteAfterTheDiskHasLeftItsLayers(t *testing.T) {
	suite.Ordinary(t)
	for name, before := range map[string]func(*rig.DiskModel){"pivoted": pivotToBase, "untouched": func(*rig.DiskModel) {}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := twoSnapshots(rig.New(t), "raw")
			before(m)
			addOwnOverlay(m)
			m.Write(5, 0, 4096)
			m.Completes(api.KindVolumeFlatten, api.FlattenArgs{Volume: "vg_san/own"})
			m.Delete("one")
			m.Delete("two")
			m.VerifyClean()
			assert.Contains(t, m.Tags("vg_san/vm1"), model.TagSuperseded)
			m.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
		})
	}
}

func TestSnapshotDeleteKeepsTheAdministratorsOverlay(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "raw")
	m.Snapshot("one")
	addOwnOverlay(m)
	m.Write(1, 0, 4096)
	assert.Contains(t, m.Submitted(m.B, api.KindSnapshotDelete, rig.SnapshotOfVM1("one")), "vg_san/own was not created by virtlvm")
	m.VerifyClean()
	assert.Equal(t, []string{model.TagSuperseded}, m.Tags("vg_san/own"))
}

func TestSnapshotOmitsAnExcludedDisk(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "data", rig.Size)
	r.RedefineVM1(cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"})
	r.Exclude()
	assert.Contains(t, r.Completes(api.KindSnapshotCreate, rig.SnapshotOfVM1("one")), "not included because of snapshot='no': vdb")
	assert.Empty(t, r.Tags("vg_san/data"))

	r.Completes(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/data", ToVG: "vg_two"})
	r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
	for _, h := range r.Cluster.Hosts {
		assert.Equal(t, []string{"vg_two/data"}, r.Declared(h)[1], "the disk has moved since the snapshot")
	}
	r.StartVM1()
}

func TestRevertSparesADiskThatWasExcludedLater(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "data", rig.Size)
	r.RedefineVM1(cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"})
	rig.WithSnapshot(r)
	before := r.Declared(r.A)
	r.Exclude()
	r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
	for _, h := range r.Cluster.Hosts {
		assert.NotEqual(t, before[0], r.Declared(h)[0])
		assert.Equal(t, before[1], r.Declared(h)[1])
	}
	r.StartVM1()
}

func TestRevertChangesTheGenerationID(t *testing.T) {
	suite.Ordinary(t)
	const first = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90d"
	r := rig.New(t)
	r.EditDefinitions("</uuid>", "</uuid><genid>"+first+"</genid>")
	rig.WithSnapshot(r)
	seen := map[string]bool{first: true}
	for range 2 {
		r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
		id := regexp.MustCompile(`<genid>(.+)</genid>`).FindStringSubmatch(cluster.HostFile(r.A, rig.VM1Definition))[1]
		require.False(t, seen[id])
		seen[id] = true
		assert.Contains(t, cluster.HostFile(r.B, rig.VM1Definition), id)
	}
}

func TestSnapshotDeleteMergesAnOrphanedChain(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "raw")
	m.Snapshot("one")
	detached := m.Declared(m.A)[0][0]
	m.Completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda"})
	m.Revert("one")
	m.Write(1, 0, 4096)
	assert.Contains(t, m.Completes(api.KindSnapshotDelete, rig.SnapshotOfVM1("one")), "virtlvm volume flatten")

	m.Snapshot("two")
	m.Delete("two")
	assert.Len(t, m.Declared(m.A)[0], 2, "the detached overlay still needs the base")

	m.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: detached})
	m.Snapshot("three")
	m.Delete("three")
	m.VerifyClean()
}

func TestLayerThatADefinitionNamesIsKept(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithSnapshot(r)
	layer := r.Declared(r.A)[0][0]
	w := r.MustAsk(r.A, api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
	w.Begun = true
	require.NoError(t, r.Kind(r.A, w.Kind).Start(command.AsDaemon(ctx), w.Command))
	r.DefineOn(r.B, cluster.XML("other", cluster.UUID(2),
		cluster.Disk{Path: strings.TrimPrefix(layer, "vg_san/"), Format: storage.Qcow2, Extra: "<readonly/>"}))
	assert.Contains(t, w.End().Reason, "the unused layer "+layer+" remains")
	require.True(t, r.Exists(layer))

	require.NoError(t, r.B.Virt.UndefineStopped(ctx, "other"))
	r.Completes(api.KindSnapshotRepair, rig.RepairArgs)
	assert.False(t, r.Exists(layer))
}

// The command is submitted before the daemon has noticed the overlay.
func TestSnapshotRightAfterOwnOverlay(t *testing.T) {
	suite.Ordinary(t)
	m := rig.NewDiskModel(rig.New(t), "raw")
	pushOwnOverlay(m)
	m.Snapshot("one")
	assert.Contains(t, m.Tags("vg_san/vm1"), model.TagFrozen)
}
