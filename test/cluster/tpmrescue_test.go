package cluster

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

func TestTPMStateFollowsAnOfflineMigrationByVirsh(t *testing.T) {
	suite.Ordinary(t)
	r := NewWithGuestState(t)
	options := fakevirt.MigrateOptions{Offline: true, Persistent: true, UndefineSource: true}
	r.A.StopDaemon()
	require.ErrorContains(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", options), "cannot read its TPM state on kvm-a")
	r.A.StartDaemon()
	require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", options))
	assert.Equal(t, "seed", HostFile(r.B, ColdTPM))
}

func TestTPMStateReturnsFromATransientRun(t *testing.T) {
	suite.Ordinary(t)
	for want, age := range map[string]time.Duration{"new key": time.Hour, "seed": -time.Hour} {
		r := NewWithGuestState(t)
		require.NoError(t, os.Chtimes(r.A.Dir+ColdTPM, time.Time{}, time.Now().Add(-age)))
		r.StartOn(r.A)
		require.NoError(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{}))
		AwaitMode(t, r.B, "ex")
		r.PutFile(r.B, ColdTPM, "new key")
		require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
		require.NoError(t, os.RemoveAll(r.B.Dir+ColdTPM)) // as libvirt does
		r.StartOn(r.A)
		assert.Equal(t, want, HostFile(r.A, ColdTPM))
	}
}
