package cluster

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/test/cluster/suite"
)

const keepsClusters = "discard_no_unref"

func TestMoveIsRefusedIfLibvirtWouldRefuseItsResult(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.editDefinitions(`device=.disk.`, "device='lun'")
	r.rejects(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Format: "qcow2"}, "must use 'raw' format")
	r.completes(api.KindVolumeMove, moveArgs)
}

func TestMergeIsRefusedIfLibvirtWouldRefuseItsResult(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	withSnapshot(r)
	r.a.Virt.Reject("/dev/vg_san/vm1")
	r.rejects(api.KindSnapshotDelete, ofVM1("one"), "unsupported configuration: disk /dev/vg_san/vm1")
	assert.Len(t, r.listed(r.a), 1)
}

func TestMigrationWithVolumesIsRefusedIfLibvirtWouldRefuseItsResult(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.a.Virt.Reject("/dev/vg_two/vm1")
	r.rejects(api.KindGuestMove, withVolumes, "unsupported configuration: disk /dev/vg_two/vm1")
}

func TestRevertRestoresTheBootOrderOfAnExcludedDisk(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "data", rigSize)
	r.redefineVM1(Disk{Path: "vm1"}, Disk{Path: "data"})
	r.exclude()
	r.completes(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Boot: []string{"vda"}})
	withSnapshot(r)
	r.completes(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Boot: []string{"vdb", "vda"}})
	r.completes(api.KindSnapshotRevert, ofVM1("one"))
	for _, h := range r.c.Hosts {
		first, second, _ := strings.Cut(r.definitionOf(h, "vm1"), "</disk>")
		assert.Regexp(t, `order=.1`, first)
		assert.NotContains(t, second, "order=")
	}
}

func TestStartRepairsTheRecord(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/vm1", Size: 1 << 20, Format: "raw"})
		define(t, s.a, "vm1", 1, Disk{Path: "vm1"})
		s.must(api.KindGuestRegister, map[string]string{"guest": "vm1"})
		registry := s.a.Node().Registry
		require.NoError(t, registry.Change(ctx, UUID(1), func(g *registration.Guest) error {
			broken := strings.Replace(g.Definition.XML, "<driver ", "<driver "+keepsClusters+"='on' ", 1)
			require.Contains(t, broken, keepsClusters)
			g.Replace(registration.NewDefinition([]byte(broken), "kvm-a", s.now()))
			return nil
		}))
		assert.Contains(t, s.must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"}).Outcome, "was repaired")
		e, _ := registry.Lookup("vm1")
		assert.NotContains(t, e.Guest.Definition.XML, keepsClusters)
		assert.Empty(t, e.Guest.Conflicts)
	})
}

func TestUntaggedThinVolume(t *testing.T) {
	suite.Ordinary(t)
	const virtual = 64 << 30
	r := newRig(t)
	r.images = &realImages{r: r}
	qemuTool(t, "qemu-img", "create", "-f", "qcow2", r.data("vg_san/vm1"), "64G")
	require.NoError(t, os.Truncate(r.data("vg_san/vm1"), rigSize))
	r.redefineVM1(Disk{Path: "vm1", Format: "qcow2"})

	all, err := r.b.Engine().Volumes(ctx, "vg_san")
	require.NoError(t, err)
	require.Len(t, all, 1)
	assert.Equal(t, []any{"qcow2", true, int64(virtual)}, []any{all[0].Format, all[0].Thin, all[0].VirtualSize})
	assert.Empty(t, all[0].Tags)
	space, err := r.b.Engine().Space(ctx, "vg_san")
	require.NoError(t, err)
	assert.EqualValues(t, virtual-rigSize, space.Growth)

	r.completes(api.KindVolumeMove, moveArgs)
	assert.Subset(t, r.tags("vg_two/vm1"), model.ThinTags(virtual))
}
