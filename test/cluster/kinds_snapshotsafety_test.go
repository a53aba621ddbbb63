package cluster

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
	"virtlvm/internal/disk/storage"
	"virtlvm/test/cluster/suite"
)

// pivotToBase leaves what 'virsh blockcommit vm1 vda --active --pivot' on host a and further writes leave.
func (m *diskModel) pivotToBase() {
	m.power(true)
	for len(m.layerFiles("vm1")) > 1 {
		require.NoError(m.t, m.commitAsAdministrator(m.a, "vm1"))
		require.NoError(m.t, m.a.Engine().Settle(ctx, UUID(1)))
	}
	m.power(false)
	m.write(9, 0, 5<<16)
}

func (r *rig) commitAsAdministrator(h *Host, guest string) error {
	r.images.pivoted = func() {}
	r.asQEMU(r.layerFiles(guest), "qemu-img", "commit", "-d", "-t", "unsafe")
	if err := commitWithoutGate(h, guest, "vda"); err != nil {
		return err
	}
	if err := h.Virt.CatchUp(ctx, guest, "vda"); err != nil {
		return err
	}
	return h.Virt.Pivot(ctx, guest, "vda")
}

func TestSnapshotDeleteAfterManualPivot(t *testing.T) {
	suite.Ordinary(t)
	for name, remove := range map[string]func(m *diskModel){
		"submitted on the other host": func(m *diskModel) {
			m.submitted(m.b, api.KindSnapshotDelete, ofVM1("one"))
			m.submitted(m.b, api.KindSnapshotDelete, ofVM1("two"))
		},
		"the guest is undefined where it ran": func(m *diskModel) {
			m.undefine(m.a)
			m.submitted(m.b, api.KindSnapshotDelete, ofVM1("two"))
			m.submitted(m.b, api.KindSnapshotDelete, ofVM1("one"))
			m.defineOn(m.a, []byte(hostFile(m.b, vm1Definition)))
		},
		"after another snapshot": func(m *diskModel) {
			m.submitted(m.b, api.KindSnapshotCreate, ofVM1("three"))
			m.write(7, 4096, 4096)
			for _, name := range []string{"one", "two", "three"} {
				m.delete(name)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := twoSnapshots(newRig(t), "raw")
			m.pivotToBase()
			_, err := m.ask(m.b, api.KindSnapshotDelete, ofVM1("one"))
			require.ErrorContains(t, err, "is not the one on kvm-a")
			remove(m)
			m.verifyClean()
			require.NoError(t, m.b.Virt.Start(ctx, "vm1"))
		})
	}
}

func TestSnapshotDeleteKeepsADetachedDiskAfterAPivot(t *testing.T) {
	suite.Ordinary(t)
	m := twoSnapshots(newRig(t), "raw")
	m.power(true)
	require.NoError(t, m.commitAsAdministrator(m.a, "vm1"))
	require.NoError(t, m.a.Engine().Settle(ctx, UUID(1)))
	m.power(false)
	m.write(9, 0, 4096) // into the layer of snapshot two
	m.redefineVM1()
	m.delete("two")
	m.delete("one")
	m.redefineVM1(Disk{Path: "vm1"})
	m.verifyClean()
}

func TestSnapshotDeleteRefusesAThawedBase(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	mergeable(r)
	r.changeLV("--deltag", model.TagFrozen, "--deltag", model.TagShared, "vg_san/vm1")
	r.rejects(api.KindSnapshotDelete, ofVM1("one"), "could overwrite newer data")
}

func TestSnapshotDeleteKeepsADataVolume(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "raw")
	m.volume("vg_san", "data", rigSize)
	require.NoError(t, os.WriteFile(m.data("vg_san/data"), pattern(), 0o600))
	m.tag("vg_san/data", "mine")
	m.snapshot("one")
	attach := api.AttachArgs{Guest: "vm1", Volume: "vg_san/data"}
	m.completes(api.KindGuestAttach, attach)
	m.snapshot("two")
	m.revert("one")
	assert.Contains(t, m.completes(api.KindSnapshotDelete, ofVM1("two")), "vg_san/data is kept")
	assert.True(t, bytes.Equal(pattern(), m.content("vg_san/data")))
	assert.Equal(t, []string{"mine"}, m.tags("vg_san/data"))
	m.completes(api.KindGuestAttach, attach)
}

func TestSnapshotDeleteAfterBlockPull(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "raw")
	m.snapshot("one")
	m.write(1, 0, 4096)
	top := m.declared(m.a)[0][0]
	_, err := m.a.Run("lvextend", "-L", "32M", top)
	require.NoError(t, err)
	m.power(true)
	require.NoError(t, m.blockPull(m.a, "vm1", "vda"))
	m.power(false)
	assert.Contains(t, m.submitted(m.b, api.KindSnapshotDelete, ofVM1("one")), "vg_san/vm1 is kept, but its newer data is in "+top)
	assert.Equal(t, []string{model.TagSuperseded}, m.tags("vg_san/vm1"))
	m.verifyClean()
	m.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
}

// addOwnOverlay is 'virsh snapshot-create-as --disk-only --no-metadata' onto vg_san/own on host a.
func (m *diskModel) addOwnOverlay() {
	m.pushOwnOverlay()
	require.NoError(m.t, m.a.Engine().Settle(ctx, UUID(1)))
	m.power(false)
}

func (m *diskModel) pushOwnOverlay() {
	t := m.t
	m.volume("vg_san", "own", 2*rigSize)
	qemuTool(t, "qemu-img", "create", "-u", "-f", storage.Qcow2, "-F", m.layerFiles("vm1")[0].Format, "-b", "/dev/"+m.declared(m.a)[0][0], m.data("vg_san/own"), "8M")
	m.images.keepSize(m.data("vg_san/own"), 2*rigSize)
	m.power(true)
	_, err := m.a.Run("lvchange", "-aey", "vg_san/own")
	require.NoError(t, err)
	require.NoError(t, m.a.Virt.PushOverlay(ctx, "vm1", "vda", "/dev/vg_san/own"))
	m.defineOn(m.a, XML("vm1", UUID(1), Disk{Path: "own", Format: storage.Qcow2}))
}

func TestOwnOverlayProtectsItsBackingImage(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "raw")
	m.addOwnOverlay()
	assert.Contains(t, m.tags("vg_san/own"), model.TagFormat+storage.Qcow2)
	m.undefine(m.a)
	m.undefine(m.b)
	m.rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"}, "is a backing image of vg_san/own")
}

func TestSnapshotDeleteAfterTheDiskHasLeftItsLayers(t *testing.T) {
	suite.Ordinary(t)
	for name, before := range map[string]func(*diskModel){"pivoted": (*diskModel).pivotToBase, "untouched": func(*diskModel) {}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := twoSnapshots(newRig(t), "raw")
			before(m)
			m.addOwnOverlay()
			m.write(5, 0, 4096)
			m.completes(api.KindVolumeFlatten, api.FlattenArgs{Volume: "vg_san/own"})
			m.delete("one")
			m.delete("two")
			m.verifyClean()
			assert.Contains(t, m.tags("vg_san/vm1"), model.TagSuperseded)
			m.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
		})
	}
}

func TestSnapshotDeleteKeepsTheAdministratorsOverlay(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "raw")
	m.snapshot("one")
	m.addOwnOverlay()
	m.write(1, 0, 4096)
	assert.Contains(t, m.submitted(m.b, api.KindSnapshotDelete, ofVM1("one")), "vg_san/own was not created by virtlvm")
	m.verifyClean()
	assert.Equal(t, []string{model.TagSuperseded}, m.tags("vg_san/own"))
}

func TestSnapshotOmitsAnExcludedDisk(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "data", rigSize)
	r.redefineVM1(Disk{Path: "vm1"}, Disk{Path: "data"})
	r.exclude()
	assert.Contains(t, r.completes(api.KindSnapshotCreate, ofVM1("one")), "not included because of snapshot='no': vdb")
	assert.Empty(t, r.tags("vg_san/data"))

	r.completes(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/data", ToVG: "vg_two"})
	r.completes(api.KindSnapshotRevert, ofVM1("one"))
	for _, h := range r.c.Hosts {
		assert.Equal(t, []string{"vg_two/data"}, r.declared(h)[1], "the disk has moved since the snapshot")
	}
	r.startVM1()
}

func TestRevertSparesADiskThatWasExcludedLater(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "data", rigSize)
	r.redefineVM1(Disk{Path: "vm1"}, Disk{Path: "data"})
	withSnapshot(r)
	before := r.declared(r.a)
	r.exclude()
	r.completes(api.KindSnapshotRevert, ofVM1("one"))
	for _, h := range r.c.Hosts {
		assert.NotEqual(t, before[0], r.declared(h)[0])
		assert.Equal(t, before[1], r.declared(h)[1])
	}
	r.startVM1()
}

func TestRevertChangesTheGenerationID(t *testing.T) {
	suite.Ordinary(t)
	const first = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90d"
	r := newRig(t)
	r.editDefinitions("</uuid>", "</uuid><genid>"+first+"</genid>")
	withSnapshot(r)
	seen := map[string]bool{first: true}
	for range 2 {
		r.completes(api.KindSnapshotRevert, ofVM1("one"))
		id := regexp.MustCompile(`<genid>(.+)</genid>`).FindStringSubmatch(hostFile(r.a, vm1Definition))[1]
		require.False(t, seen[id])
		seen[id] = true
		assert.Contains(t, hostFile(r.b, vm1Definition), id)
	}
}

func TestSnapshotDeleteMergesAnOrphanedChain(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "raw")
	m.snapshot("one")
	detached := m.declared(m.a)[0][0]
	m.completes(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda"})
	m.revert("one")
	m.write(1, 0, 4096)
	assert.Contains(t, m.completes(api.KindSnapshotDelete, ofVM1("one")), "virtlvm volume flatten")

	m.snapshot("two")
	m.delete("two")
	assert.Len(t, m.declared(m.a)[0], 2, "the detached overlay still needs the base")

	m.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: detached})
	m.snapshot("three")
	m.delete("three")
	m.verifyClean()
}

func TestLayerThatADefinitionNamesIsKept(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	withSnapshot(r)
	layer := r.declared(r.a)[0][0]
	w := r.mustAsk(r.a, api.KindSnapshotRevert, ofVM1("one"))
	w.begun = true
	require.NoError(t, r.kind(r.a, w.kind).Start(ctx, w.c))
	r.defineOn(r.b, XML("other", UUID(2), Disk{Path: strings.TrimPrefix(layer, "vg_san/"), Format: storage.Qcow2, Extra: "<readonly/>"}))
	assert.Contains(t, w.end().Reason, "the unused layer "+layer+" remains")
	require.True(t, r.exists(layer))

	require.NoError(t, r.b.Virt.UndefineStopped(ctx, "other"))
	r.completes(api.KindSnapshotRepair, repairArgs)
	assert.False(t, r.exists(layer))
}

// The command is submitted before the daemon has noticed the overlay.
func TestSnapshotRightAfterOwnOverlay(t *testing.T) {
	suite.Ordinary(t)
	m := newDiskModel(newRig(t), "raw")
	m.pushOwnOverlay()
	m.snapshot("one")
	assert.Contains(t, m.tags("vg_san/vm1"), model.TagFrozen)
}
