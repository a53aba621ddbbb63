package locking

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// bootsBeside runs a test in which kvm-b boots and kvm-a may as well. Each start with the host is tried once, as
// libvirt does. before is run while kvm-b is down, for what has been so far; kvm-b's lockspace starts at the second try.
func bootsBeside(t *testing.T, before, then func(c *cluster.Cluster, a, b *cluster.Host)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var booted time.Time
		c := cluster.NewWith(t, cluster.Options{
			Hosts: pair(), Timeout: 20 * time.Second, Patience: time.Minute + bootWait, Break: bootedAt("kvm-b", &booted),
		})
		a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
		a.StartDaemon()
		before(c, a, b)
		require.NoError(t, b.LVM.LockStop("vg_san"))
		f := noLink()
		f.Times = 1
		cluster.AddFault(t, c, f)
		booted = time.Now()
		b.StartDaemon()
		go b.Engine().StartLockspaces(ctx)
		then(c, a, b)
		time.Sleep(11 * time.Minute)
	})
}

// shared makes g1 on kvm-a and g2 on kvm-b, which both read one volume.
func shared(t *testing.T, c *cluster.Cluster, a, b *cluster.Host) {
	t.Helper()
	cluster.AddVolumes(t, c, "own1", "own2", "iso")
	cluster.Define(t, a, "g1", 11, cluster.Disk{Path: "own1"}, cluster.Disk{Path: "iso", Extra: "<readonly/>"})
	cluster.Define(t, b, "g2", 12, cluster.Disk{Path: "own2"}, cluster.Disk{Path: "iso", Extra: "<readonly/>"})
	require.NoError(t, a.Virt.Start(ctx, "g1"))
}

// The network comes 20 s after libvirt.
func TestBootBeforeTheNetwork(t *testing.T) {
	suite.Ordinary(t)
	bootsBeside(t, func(c *cluster.Cluster, a, b *cluster.Host) { shared(t, c, a, b) }, func(c *cluster.Cluster, _, b *cluster.Host) {
		began := time.Now()
		c.Cut.Set(func(_, _, _ string) bool { return time.Since(began) < 20*time.Second })
		assert.NoError(t, b.Virt.Start(ctx, "g2"))
	})
}

// A power cut has taken both hosts, and kvm-a is back later.
func TestBootBeforeTheOthers(t *testing.T) {
	suite.Ordinary(t)
	for name, test := range map[string]struct {
		before func(c *cluster.Cluster, a, b *cluster.Host)
		guest  string
	}{
		"a volume that both share": {func(c *cluster.Cluster, a, b *cluster.Host) { shared(t, c, a, b) }, "g2"},
		"a guest that ran there":   {func(c *cluster.Cluster, _, _ *cluster.Host) { vm1Runs(t, c) }, vm1},
		"a volume group with claims": {func(c *cluster.Cluster, _, b *cluster.Host) {
			_, err := c.SAN.AddLV("vg_plain", san.LVSpec{Name: "old"})
			require.NoError(t, err)
			c.Members("vg_plain")
			cluster.Define(t, b, "old", 31, cluster.Disk{Path: "/dev/vg_plain/old"})
		}, "old"},
	} {
		t.Run(name, func(t *testing.T) {
			bootsBeside(t, func(c *cluster.Cluster, a, b *cluster.Host) {
				test.before(c, a, b)
				a.PowerCut()
			}, func(_ *cluster.Cluster, a, b *cluster.Host) {
				time.AfterFunc(40*time.Second, a.Boot)
				assert.NoError(t, b.Virt.Start(ctx, test.guest))
			})
		})
	}
}

// kvm-a keeps the volume for nobody, and sanlock here cannot say yet that it lives. Storage may have
// come so late that the host is no longer young when the lockspace starts.
func TestBootWhereAnotherRetains(t *testing.T) {
	suite.Ordinary(t)
	for name, test := range map[string]struct {
		lateBy int           // times 20 s
		begins time.Duration // after the boot
	}{
		"at once": {}, "storage comes late": {lateBy: 12, begins: 150 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bootsBeside(t, func(c *cluster.Cluster, a, _ *cluster.Host) {
				a.Retain.Store(true)
				vm1Runs(t, c)
				time.Sleep(2 * time.Minute)
				require.NoError(t, a.Virt.Destroy(ctx, vm1))
				require.Equal(t, "ex", a.Mode(vm1))
				if test.lateBy > 0 {
					cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Tool: "vgchange", Match: "--lockstart", Times: test.lateBy})
				}
			}, func(_ *cluster.Cluster, _, b *cluster.Host) {
				time.Sleep(test.begins)
				assert.NoError(t, b.Virt.Start(ctx, vm1))
			})
		})
	}
}

// A guest is migrated back to a host as soon as libvirt answers there.
func TestMigrateToAHostThatBoots(t *testing.T) {
	suite.Ordinary(t)
	for name, delay := range map[string]func(*testing.T, *cluster.Host){
		"its lockspace starts late": func(t *testing.T, b *cluster.Host) { // sanlock lets it in late
			cluster.AddFault(t, b.Cluster, san.Fault{Kind: san.FaultHang, Tool: "vgchange", Match: "--lockstart", Times: 3})
		},
		"its storage comes late": func(_ *testing.T, b *cluster.Host) { storageAfter(40 * time.Second)(b) },
	} {
		t.Run(name, func(t *testing.T) {
			bootsBeside(t, func(c *cluster.Cluster, _, b *cluster.Host) {
				vm1Runs(t, c)
				time.Sleep(time.Minute)
				delay(t, b)
			}, func(c *cluster.Cluster, _, b *cluster.Host) {
				require.NoError(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{}))
				time.Sleep(2 * time.Minute)
				assert.Equal(t, "ex", b.Mode(vm1))
			})
		})
	}
}
