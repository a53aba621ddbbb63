package guest

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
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
