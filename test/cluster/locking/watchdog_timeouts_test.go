package locking

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/expiry"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
)

// The simulated sanlock frees a lease within three minutes, as with the default watchdog timeout.
const (
	pastDefaultExpiry = 3 * time.Minute
	longTimeout       = 1200 // seconds
)

// failPastDefaultExpiry cuts the power of a host. It also restarts the survivor's daemon, which must remember the timeouts.
func failPastDefaultExpiry(c *cluster.Cluster, failed, survivor *cluster.Host) {
	clock := survivor.Node().Monotonic
	failed.PowerCut()
	survivor.StopDaemon()
	c.SAN.Monotonic = clock // sanlock and the daemon share it
	survivor.StartDaemon()
	c.Advance(pastDefaultExpiry)
}

func TestLockOfASlowerHostIsNotTakenEarly(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	cluster.AddVolumes(t, c, "vm2")
	cluster.Define(t, b, "vm2", 2, cluster.Disk{Path: "vm2"})
	require.NoError(t, a.LVM.Set("watchdog_fire_timeout", "1200"))
	found, err := b.Node().Timeouts.Survey(ctx)
	require.NoError(t, err)
	assert.Equal(t, expiry.Comparison{Own: 60, Others: map[string]int{"kvm-a": longTimeout}}, found)

	failPastDefaultExpiry(c, a, b)
	hosts, err := b.Engine().Hosts(ctx)
	require.NoError(t, err)
	assert.Equal(t, model.HostFail, hosts["kvm-a"]["vg_san"].State, "automatic restart waits for this")
	refused(t, b, "its watchdog can take 1200 s, and that of this host 60 s")
	assert.Equal(t, "un", b.Mode("vm1"))
	require.NoError(t, b.Virt.Start(ctx, "vm2"), "other volumes are not affected")

	c.Advance(longTimeout * time.Second)
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
}

func TestEqualTimeoutsDelayNothing(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	for _, h := range []*cluster.Host{a, b} {
		require.NoError(t, h.LVM.Set("watchdog_fire_timeout", "1200"))
	}
	_, err := b.Node().Timeouts.Survey(ctx)
	require.NoError(t, err)

	failPastDefaultExpiry(c, a, b)
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
}

func TestTimeoutOfARefusedReleaseIsUnknown(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := two(t)
	a.Release.Set(cluster.RefusedRelease)
	require.NoError(t, b.LVM.Set("watchdog_fire_timeout", "10"))
	found, err := b.Node().Timeouts.Survey(ctx)
	require.NoError(t, err)
	assert.Equal(t, expiry.Comparison{Own: 10, Others: map[string]int{"kvm-a": 0}}, found)

	hosts, err := b.Engine().Hosts(ctx)
	require.NoError(t, err)
	assert.Equal(t, 60, b.Node().Timeouts.Of("vg_san", hosts["kvm-a"]["vg_san"]), "it is given the default")
}

func TestRestartedLvmlockdIsNamed(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	require.NoError(t, h.LVM.StopLvmlockd())
	require.NoError(t, h.LVM.StartLvmlockd(false))
	refused(t, h, "lvmlockd was restarted on this host")
}
