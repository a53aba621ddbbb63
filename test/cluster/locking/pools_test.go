package locking

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	storagepool "virtlvm/internal/engine/pool"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
)

// activateExternally returns a function that runs lvchange outside the daemon.
func activateExternally(t *testing.T, h *cluster.Host, volumes ...string) func() {
	return func() {
		_, err := h.Run(append([]string{"lvchange", "-ay"}, volumes...)...)
		require.NoError(t, err)
	}
}

func TestPoolStartReleasesOnlyItsOwnIdleVolumes(t *testing.T) {
	suite.Ordinary(t, suite.Alone)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "idle", "manual", "later", "shared", "vm1", "open")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	activateExternally(t, a, "vg_san/manual")()
	_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/shared", Mode: "sh"}, "test")
	require.NoError(t, err)
	collector, fast := a.Engine().Collector, *a.Engine().Collector.Env
	fast.After = func(time.Duration) <-chan time.Time { return time.After(0) }
	collector.Env = &fast
	err = collector.Collect(ctx, storagepool.Command{
		VG:        "vg_san",
		AwaitExit: activateExternally(t, a, "vg_san/idle", "vg_san/manual", "vg_san/shared", "vg_san/vm1", "vg_san/open"),
		AwaitIdle: func() {
			assert.Equal(t, "ex", a.Mode("idle"), "libvirt is still refreshing the pool")
			activateExternally(t, a, "vg_san/later")()
			require.NoError(t, a.Virt.Start(ctx, "vm1"))
			require.NoError(t, a.LVM.Open("vg_san", "open", 1))
		},
	})
	require.EqualError(t, err, "cannot release open volumes: vg_san/open")
	assert.False(t, a.LVM.Active("vg_san", "idle"))
	for lv, mode := range map[string]string{"manual": "ex", "later": "ex", "shared": "sh", "vm1": "ex", "open": "ex"} {
		assert.Equal(t, mode, a.Mode(lv), lv)
	}
}

func TestPoolVolumeStartsOnAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "vm1", "manual")
	cluster.Define(t, b, "vm1", 1, cluster.Disk{Path: "vm1"})
	cluster.Define(t, b, "vm2", 2, cluster.Disk{Path: "manual"})
	require.NoError(t, a.Engine().Collector.Collect(ctx, storagepool.Command{
		VG: "vg_san", LV: "vm1", AwaitExit: activateExternally(t, a, "vg_san/vm1", "vg_san/manual"),
	}))
	assert.Equal(t, "ex", a.Mode("vm1"))
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	assert.ErrorContains(t, b.Virt.Start(ctx, "vm2"), "not activated by virtlvm")
}

func TestPoolStartWithClaims(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b")
	require.NoError(t, hosts[0].Engine().Collector.Collect(ctx, storagepool.Command{
		VG: "vg_plain", AwaitExit: activateExternally(t, hosts[0], "vg_plain/vm1"), AwaitIdle: func() {},
	}))
	assert.NoError(t, hosts[1].Virt.Start(ctx, "vm1"))
}
