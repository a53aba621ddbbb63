package guest

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const keepsClusters = "discard_no_unref"

func TestMoveIsRefusedIfLibvirtWouldRefuseItsResult(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.EditDefinitions(`device=.disk.`, "device='lun'")
	r.Rejects(api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/vm1", ToVG: "vg_two", Format: "qcow2"}, "must use 'raw' format")
	r.Completes(api.KindVolumeMove, rig.MoveArgs)
}

func TestMergeIsRefusedIfLibvirtWouldRefuseItsResult(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	rig.WithSnapshot(r)
	r.A.Virt.Reject("/dev/vg_san/vm1")
	r.Rejects(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"), "unsupported configuration: disk /dev/vg_san/vm1")
	assert.Len(t, r.ListedSnapshots(r.A), 1)
}

func TestMigrationWithVolumesIsRefusedIfLibvirtWouldRefuseItsResult(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.A.Virt.Reject("/dev/vg_two/vm1")
	r.Rejects(api.KindGuestMove, rig.WithVolumes, "unsupported configuration: disk /dev/vg_two/vm1")
}

func TestRevertRestoresTheBootOrderOfAnExcludedDisk(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "data", rig.Size)
	r.RedefineVM1(cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"})
	r.Exclude()
	r.Completes(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Boot: []string{"vda"}})
	rig.WithSnapshot(r)
	r.Completes(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Boot: []string{"vdb", "vda"}})
	r.Completes(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
	for _, h := range r.Cluster.Hosts {
		first, second, _ := strings.Cut(r.DefinitionOf(h, "vm1"), "</disk>")
		assert.Regexp(t, `order=.1`, first)
		assert.NotContains(t, second, "order=")
	}
}

func TestStartRepairsTheRecord(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/vm1", Size: 1 << 20, Format: "raw"})
		cluster.Define(t, s.A, "vm1", 1, cluster.Disk{Path: "vm1"})
		s.Must(api.KindGuestRegister, map[string]string{"guest": "vm1"})
		registry := s.A.Node().Registry
		require.NoError(t, registry.Change(ctx, cluster.UUID(1), func(g *registration.Guest) error {
			broken := strings.Replace(g.Definition.XML, "<driver ", "<driver "+keepsClusters+"='on' ", 1)
			require.Contains(t, broken, keepsClusters)
			g.Replace(registration.NewDefinition([]byte(broken), "kvm-a", s.Now()))
			return nil
		}))
		assert.Contains(t, s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"}).Outcome, "was repaired")
		e, _ := registry.Lookup("vm1")
		assert.NotContains(t, e.Guest.Definition.XML, keepsClusters)
		assert.Empty(t, e.Guest.Conflicts)
	})
}

func TestUntaggedThinVolume(t *testing.T) {
	suite.Ordinary(t)
	const virtual = 64 << 30
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	rig.QEMUTool(t, "qemu-img", "create", "-f", "qcow2", r.Data("vg_san/vm1"), "64G")
	require.NoError(t, os.Truncate(r.Data("vg_san/vm1"), rig.Size))
	r.RedefineVM1(cluster.Disk{Path: "vm1", Format: "qcow2"})

	all, err := r.B.Engine().Volumes(ctx, "vg_san")
	require.NoError(t, err)
	require.Len(t, all, 1)
	assert.Equal(t, []any{"qcow2", true, int64(virtual)}, []any{all[0].Format, all[0].Thin, all[0].VirtualSize})
	assert.Empty(t, all[0].Tags)
	space, err := r.B.Engine().Space(ctx, "vg_san")
	require.NoError(t, err)
	assert.EqualValues(t, virtual-rig.Size, space.Growth)

	r.Completes(api.KindVolumeMove, rig.MoveArgs)
	assert.Subset(t, r.Tags("vg_two/vm1"), model.ThinTags(virtual))
}
