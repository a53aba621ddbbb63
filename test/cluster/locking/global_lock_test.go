package locking

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// A vgremove that hangs on another host keeps LVM's global lock for as long: guests start
// and move as ever, also where the daemon has come up since.
func TestGlobalLockHeldElsewhere(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultGlobalLock})
	for _, h := range []*cluster.Host{a, b} {
		h.StopDaemon()
		h.StartDaemon()
	}
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
	cluster.AwaitMode(t, b, "ex")
	require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
	cluster.AwaitMode(t, b, "un")
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	cluster.AwaitMode(t, a, "ex")
	problem := "cannot read this host: another host holds the LVM global lock; try again"
	assert.Contains(t, a.Engine().Status(ctx).Problems, "kvm-a cannot list the volume groups: "+problem)
	require.NoError(t, c.SAN.ClearFaults(id))
	_, err := a.Engine().ManagedVGs(ctx, "")
	require.NoError(t, err)
	assert.NotContains(t, a.Engine().Status(ctx).Problems, problem)
}
