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
	r := coldRig(t)
	options := fakevirt.MigrateOptions{Offline: true, Persistent: true, UndefineSource: true}
	r.a.StopDaemon()
	require.ErrorContains(t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", options), "cannot read its TPM state on kvm-a")
	r.a.StartDaemon()
	require.NoError(t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", options))
	assert.Equal(t, "seed", hostFile(r.b, coldTPM))
}

func TestTPMStateReturnsFromATransientRun(t *testing.T) {
	suite.Ordinary(t)
	for want, age := range map[string]time.Duration{"new key": time.Hour, "seed": -time.Hour} {
		r := coldRig(t)
		require.NoError(t, os.Chtimes(r.a.dir+coldTPM, time.Time{}, time.Now().Add(-age)))
		r.startOn(r.a)
		require.NoError(t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{}))
		ends(t, r.b, "ex")
		r.putFile(r.b, coldTPM, "new key")
		require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))
		require.NoError(t, os.RemoveAll(r.b.dir+coldTPM)) // as libvirt does
		r.startOn(r.a)
		assert.Equal(t, want, hostFile(r.a, coldTPM))
	}
}
