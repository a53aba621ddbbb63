package cluster

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/suite"
)

// diskOfDownHost leaves vg_san/data as the disk of a guest that only the failed kvm-b defines.
func diskOfDownHost(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	r.volume("vg_san", "data", rigSize)
	define(t, r.b, "other", 2, Disk{Path: "data"})
	require.NoError(t, r.b.Virt.Start(ctx, "other"))
	require.NoError(t, r.b.Virt.Destroy(ctx, "other"))
	r.b.PowerCut()
	r.expire()
	return r
}

func TestDownHostKeepsItsVolume(t *testing.T) {
	suite.Ordinary(t)
	r := diskOfDownHost(t)
	r.volume("vg_san", "unrelated", rigSize)
	r.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/unrelated"})
	_, err := r.ask(r.a, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"})
	require.ErrorContains(t, err, "was last used on kvm-b")

	activateAsOperator(t, r.a, "data", "ex")
	_, err = r.a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/data"}, "operator uid 0")
	require.NoError(t, err)
	r.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/data"})
}

func TestDownHostKeepsAVolumeOfAnOutdatedDefinition(t *testing.T) {
	suite.Ordinary(t)
	r := diskOfDownHost(t)
	define(t, r.a, "vm1", 1, Disk{Path: "vm1"}, Disk{Path: "data"})
	r.completes(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
	assert.False(t, r.exists("vg_san/vm1"))
	assert.True(t, r.exists("vg_san/data"))
}
