package guest

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// diskOfDownHost leaves vg_san/data as the disk of a guest that only the failed kvm-b defines.
func diskOfDownHost(t *testing.T) *rig.Rig {
	t.Helper()
	r := rig.New(t)
	r.AddVolume("vg_san", "data", rig.Size)
	cluster.Define(t, r.B, "other", 2, cluster.Disk{Path: "data"})
	require.NoError(t, r.B.Virt.Start(ctx, "other"))
	require.NoError(t, r.B.Virt.Destroy(ctx, "other"))
	r.B.PowerCut()
	r.Expire()
	return r
}

func TestDownHostKeepsItsVolume(t *testing.T) {
	suite.Ordinary(t)
	r := diskOfDownHost(t)
	r.AddVolume("vg_san", "unrelated", rig.Size)
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/unrelated"})
	_, err := r.Ask(r.A, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"})
	require.ErrorContains(t, err, "was last used on kvm-b")

	cluster.ActivateAsOperator(t, r.A, "data", "ex")
	_, err = r.A.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/data"}, "operator uid 0")
	require.NoError(t, err)
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"})
}

func TestDownHostKeepsAVolumeOfAnOutdatedDefinition(t *testing.T) {
	suite.Ordinary(t)
	r := diskOfDownHost(t)
	cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"})
	r.Completes(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
	assert.False(t, r.Exists("vg_san/vm1"))
	assert.True(t, r.Exists("vg_san/data"))
}

// reportedDiskOfDownHost is diskOfDownHost for a guest that kvm-b has reported, and that has never run.
func reportedDiskOfDownHost(t *testing.T) *rig.Rig {
	t.Helper()
	r := rig.New(t)
	r.AddVolume("vg_san", "data", rig.Size)
	cluster.Define(t, r.B, "other", 2, cluster.Disk{Path: "data"})
	r.B.Node().Profiles.Pass(ctx)
	r.B.PowerCut()
	r.Expire()
	return r
}

func TestDownHostKeepsTheVolumesThatItHasReported(t *testing.T) {
	suite.Ordinary(t)
	r := reportedDiskOfDownHost(t)
	r.AddVolume("vg_san", "unrelated", rig.Size)
	r.A.StopDaemon()
	r.A.StartDaemon()

	const refusal = "vg_san/data is used by guest other on kvm-b, which is down"
	r.Rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"}, refusal)
	r.Rejects(api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/data"}, refusal)
	r.Rejects(api.KindVolumeCopy, api.CopyArgs{Source: "vg_san/unrelated", Destination: "vg_san/data", Overwrite: true}, refusal)
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/unrelated"})

	r.Completes(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-b"})
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"})
}

func TestRegisteredGuestLeavesTheDiskThatItSharesWithADownHost(t *testing.T) {
	suite.Ordinary(t)
	r := reportedDiskOfDownHost(t)
	cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"})
	r.Completes(api.KindGuestRegister, rig.VM1Args)
	r.Completes(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
	assert.False(t, r.Exists("vg_san/vm1"))
	assert.True(t, r.Exists("vg_san/data"))
}

func TestReportOfADeletedGuestKeepsNothing(t *testing.T) {
	suite.Ordinary(t)
	r := reportedDiskOfDownHost(t)
	cluster.Define(t, r.A, "other", 2, cluster.Disk{Path: "data"})
	r.Completes(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "other", KeepVolumes: true})
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"})
}

func TestLaterReportReplacesTheEarlierOne(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "data", rig.Size)
	reporter := r.B.Node().Profiles
	cluster.Define(t, r.B, "other", 2, cluster.Disk{Path: "data"})
	reporter.Pass(ctx)
	cluster.Define(t, r.B, "other", 2)
	r.Expire() // the time for a pass without a change of the directory
	reporter.Pass(ctx)
	r.B.PowerCut()
	r.Expire()
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"})
}

func TestDiskOfAnUnknownOwnerIsKeptWhileAHostIsDown(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	for lv, owner := range map[string]int{"detached": 1, "foreign": 2, "orphan": 3} {
		r.AddVolume("vg_san", lv, rig.Size)
		r.Tag("vg_san/"+lv, model.NewDisk(cluster.UUID(owner), lv).Tag())
	}
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/orphan"})
	r.B.PowerCut()
	r.Expire()

	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/detached"})
	r.Rejects(api.KindVolumeErase, api.EraseArgs{Volume: "vg_san/foreign"}, "may be defined on a host that is down (kvm-b)")
	r.Rejects(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/foreign"}, "virtlvm volume assign vg_san/foreign --independent")
	r.Completes(api.KindVolumeAssign, api.AssignArgs{Volume: "vg_san/foreign", Independent: true})
	r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/foreign"})
}
