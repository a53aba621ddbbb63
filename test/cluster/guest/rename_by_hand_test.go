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

func TestRenameSparesNVRAMThatTheGuestStillUses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	withNVRAM(r)
	require.NoError(t, r.B.Virt.Rename(ctx, "vm1", "new")) // 'virsh domrename' keeps the path
	r.Completes(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "new"})
	require.Contains(t, cluster.HostFile(r.B, "/etc/libvirt/qemu/new.xml"), rig.ColdNVRAM)
	assert.Equal(t, "variables", cluster.HostFile(r.B, rig.ColdNVRAM))
}
