package guest

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

const lockFailure = "  VG vg_two lock failed: error -221\n"

// failListingsOfVGTwo makes the volumes of vg_two unreadable on all hosts.
func failListingsOfVGTwo(t *testing.T, c *cluster.Cluster) {
	cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Tool: san.ToolListing, Match: "vg_two", Stderr: lockFailure})
}

// diskInVGTwoOnA runs vm1 on kvm-a with a second disk in vg_two.
func diskInVGTwoOnA(r *rig.Rig) {
	r.AddVolume("vg_two", "data", rig.Size)
	r.DefineOn(r.A, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "/dev/vg_two/data"}))
	r.RunOnce(r.A)
}

// supersededDiskOnA is diskInVGTwoOnA with a disk that is then superseded.
func supersededDiskOnA(r *rig.Rig) {
	diskInVGTwoOnA(r)
	r.Tag("vg_two/data", "virtlvm.superseded")
}

func TestCopyWithAnUnreadableVolumeIsNotTakenForCurrent(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	supersededDiskOnA(r)
	failListingsOfVGTwo(t, r.Cluster)

	guest, err := lookupOn(r, r.A).Resolve(ctx, "vm1")
	require.NoError(t, err)
	require.ErrorContains(t, guest.CheckCertain(), "cannot check volume vg_two/data")
	require.ErrorContains(t, guest.CheckCurrent(), "cannot check volume vg_two/data")

	require.NoError(t, r.Cluster.SAN.ClearFaults())
	assert.Equal(t, []string{"kvm-b", "kvm-b"}, currentHosts(r))
}

func TestUnreadableVolumeOfAnEarlierCopyDoesNotMatter(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	supersededDiskOnA(r)
	r.RunOnce(r.B)
	failListingsOfVGTwo(t, r.Cluster)

	guest, err := lookupOn(r, r.B).Resolve(ctx, "vm1")
	require.NoError(t, err)
	assert.Equal(t, "kvm-b", guest.Host)
	assert.NoError(t, guest.CheckCertain())
}

func TestResolveRefusesACopyWithAnUnreadableVolume(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	supersededDiskOnA(r)
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: san.ToolListing, Stderr: lockFailure})

	_, err := r.SubmitAsCLI(r.A, api.KindGuestResolve, keepOfVM1("kvm-a"))
	require.ErrorContains(t, err, "error -221")
	assert.Equal(t, [][]string{{"vg_san/vm1"}}, r.Declared(r.B))
}

func TestResolveRefusesACopyWhoseBackingVolumeIsGone(t *testing.T) {
	suite.Ordinary(t)
	const backing = "<backingStore type='block'><format type='raw'/><source dev='/dev/vg_san/gone'/></backingStore>"
	r := rig.New(t)
	r.DefineOn(r.B, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1", Extra: backing}))

	_, err := r.SubmitAsCLI(r.A, api.KindGuestResolve, keepOfVM1("kvm-b"))
	require.ErrorContains(t, err, "missing or outdated")
	assert.Equal(t, [][]string{{"vg_san/vm1"}}, r.Declared(r.A))
}

func TestCopyInAnUnseenVolumeGroupIsNotTakenForCurrent(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	supersededDiskOnA(r)
	rig.Unseen(t, r.Cluster, "kvm-a", "vg_two")

	guest, err := lookupOn(r, r.A).Resolve(ctx, "vm1")
	require.NoError(t, err)
	require.ErrorContains(t, guest.CheckCurrent(), "volume group vg_two was not found")
	require.ErrorContains(t, guest.CheckCertain(), "make the volume readable on kvm-a")

	problems, err := lookupOn(r, r.A).Survey(ctx)
	require.NoError(t, err)
	require.Len(t, problems, 1)
	assert.Contains(t, problems[0].Detail, "volume group vg_two was not found")
	assert.Contains(t, problems[0].Remedy, "make the volume readable on kvm-a")
}

func TestCopyMayUseAVolumeGroupThatOnlyItsHostSees(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	diskInVGTwoOnA(r)
	rig.Unseen(t, r.Cluster, "kvm-b", "vg_two")

	guest, err := lookupOn(r, r.B).Resolve(ctx, "vm1")
	require.NoError(t, err)
	assert.Equal(t, "kvm-a", guest.Host)
	assert.NoError(t, guest.CheckCertain())
}
