package hosts

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// Otherwise, its commands stay open until their deadline, and their guests cannot be started.
func TestExecutorIsDeadAfterOneOfItsVGsWasRemoved(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	var hosts command.Hosts
	listVGs := func() {
		r.A.StopDaemon()
		r.A.StartDaemon()
		r.A.Node().RenewCommands(func(o *command.Options) { hosts = o.Hosts })
	}
	listVGs()
	generation := hosts.Generation(ctx, "kvm-b")
	require.Contains(t, generation, "vg_two=")
	for _, h := range []*cluster.Host{r.A, r.B} {
		require.NoError(t, h.LVM.LockStop("vg_two"))
	}
	require.NoError(t, r.Cluster.SAN.RemoveVG("vg_two"))
	listVGs()
	assert.False(t, hosts.Dead(ctx, "kvm-b", generation), "it is alive in vg_san")
	r.B.PowerCut()
	assert.False(t, hosts.Dead(ctx, "kvm-b", generation), "its leases have not expired")
	r.Cluster.Advance(10 * time.Minute)
	assert.True(t, hosts.Dead(ctx, "kvm-b", generation))
}
