package guest

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

func TestTPMStateFollowsAnOfflineMigrationByVirsh(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewWithGuestState(t)
	options := fakevirt.MigrateOptions{Offline: true, Persistent: true, UndefineSource: true}
	r.A.StopDaemon()
	require.ErrorContains(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", options), "cannot read its TPM state on kvm-a")
	r.A.StartDaemon()
	require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", options))
	assert.Equal(t, "seed", cluster.HostFile(r.B, rig.ColdTPM))
}

func TestOfflineMigrationNeedsTheHostsOfTheGuestsVG(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewWithGuestState(t)
	options := fakevirt.MigrateOptions{Offline: true, Persistent: true, UndefineSource: true}
	r.Cluster.Advance(61 * time.Second) // a look at everything is due
	require.Eventually(t, func() bool {
		r.B.Engine().Kick()
		return slices.Contains(r.B.Engine().KnownVGs(), "vg_two")
	}, cluster.Patience, 10*time.Millisecond)
	for _, vg := range []string{"vg_san", "vg_two"} {
		_, err := r.B.Run("vgchange", "--lockstop", vg)
		require.NoError(t, err)
	}
	require.ErrorContains(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", options), "cannot read the leases of vg_san")
	assert.Equal(t, "seed", cluster.HostFile(r.A, rig.ColdTPM))

	require.NoError(t, r.B.LVM.LockStart("vg_san"))
	require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", options))
	assert.Equal(t, "seed", cluster.HostFile(r.B, rig.ColdTPM))
}

func TestTPMStateReturnsFromATransientRun(t *testing.T) {
	suite.Ordinary(t)
	for _, age := range []time.Duration{time.Hour, -time.Hour} { // the order of the runs decides, not the times of the files
		r := rig.NewWithGuestState(t)
		require.NoError(t, os.Chtimes(r.A.Dir+rig.ColdTPM, time.Time{}, time.Now().Add(-age)))
		r.StartOn(r.A)
		require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{}))
		cluster.AwaitMode(t, r.B, "ex")
		r.PutFile(r.B, rig.ColdTPM, "new key")
		require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
		require.NoError(t, os.RemoveAll(r.B.Dir+rig.ColdTPM)) // as libvirt does
		r.StartOn(r.A)
		assert.Equal(t, "new key", cluster.HostFile(r.A, rig.ColdTPM))
	}
}
