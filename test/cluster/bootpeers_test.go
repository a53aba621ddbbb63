package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// bootsBeside runs a test in which kvm-b boots and kvm-a may as well. Each start with the host is tried once, as
// libvirt does. before is run while kvm-b is down, for what has been so far; kvm-b's lockspace starts at the second try.
func bootsBeside(t *testing.T, before, then func(c *Cluster, a, b *Host)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var booted time.Time
		c := NewWith(t, Options{Hosts: pair(), Timeout: 20 * time.Second, Patience: time.Minute + bootWait, Break: bootedAt("kvm-b", &booted)})
		a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
		a.StartDaemon()
		before(c, a, b)
		require.NoError(t, b.LVM.LockStop("vg_san"))
		f := noLink()
		f.Times = 1
		AddFault(t, c, f)
		booted = time.Now()
		b.StartDaemon()
		go b.Engine().StartLockspaces(ctx)
		then(c, a, b)
		time.Sleep(11 * time.Minute)
	})
}

// shared makes g1 on kvm-a and g2 on kvm-b, which both read one volume.
func shared(t *testing.T, c *Cluster, a, b *Host) {
	t.Helper()
	AddVolumes(t, c, "own1", "own2", "iso")
	Define(t, a, "g1", 11, Disk{Path: "own1"}, Disk{Path: "iso", Extra: "<readonly/>"})
	Define(t, b, "g2", 12, Disk{Path: "own2"}, Disk{Path: "iso", Extra: "<readonly/>"})
	require.NoError(t, a.Virt.Start(ctx, "g1"))
}

// The network comes 20 s after libvirt.
func TestBootBeforeTheNetwork(t *testing.T) {
	suite.Ordinary(t)
	bootsBeside(t, func(c *Cluster, a, b *Host) { shared(t, c, a, b) }, func(c *Cluster, _, b *Host) {
		began := time.Now()
		c.Cut.Set(func(_, _, _ string) bool { return time.Since(began) < 20*time.Second })
		assert.NoError(t, b.Virt.Start(ctx, "g2"))
	})
}

// A power cut has taken both hosts, and kvm-a is back later.
func TestBootBeforeTheOthers(t *testing.T) {
	suite.Ordinary(t)
	for name, test := range map[string]struct {
		before func(c *Cluster, a, b *Host)
		guest  string
	}{
		"a volume that both share": {func(c *Cluster, a, b *Host) { shared(t, c, a, b) }, "g2"},
		"a guest that ran there":   {func(c *Cluster, _, _ *Host) { vm1Runs(t, c) }, vm1},
		"a volume group with claims": {func(c *Cluster, _, b *Host) {
			_, err := c.SAN.AddLV("vg_plain", san.LVSpec{Name: "old"})
			require.NoError(t, err)
			c.Members("vg_plain")
			Define(t, b, "old", 31, Disk{Path: "/dev/vg_plain/old"})
		}, "old"},
	} {
		t.Run(name, func(t *testing.T) {
			bootsBeside(t, func(c *Cluster, a, b *Host) {
				test.before(c, a, b)
				a.PowerCut()
			}, func(_ *Cluster, a, b *Host) {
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
			bootsBeside(t, func(c *Cluster, a, _ *Host) {
				a.Retain.Store(true)
				vm1Runs(t, c)
				time.Sleep(2 * time.Minute)
				require.NoError(t, a.Virt.Destroy(ctx, vm1))
				require.Equal(t, "ex", a.Mode(vm1))
				if test.lateBy > 0 {
					AddFault(t, c, san.Fault{Kind: san.FaultHang, Tool: "vgchange", Match: "--lockstart", Times: test.lateBy})
				}
			}, func(_ *Cluster, _, b *Host) {
				time.Sleep(test.begins)
				assert.NoError(t, b.Virt.Start(ctx, vm1))
			})
		})
	}
}

// A guest is migrated back to a host as soon as libvirt answers there.
func TestMigrateToAHostThatBoots(t *testing.T) {
	suite.Ordinary(t)
	slow := san.Fault{Kind: san.FaultHang, Tool: "vgchange", Match: "--lockstart", Times: 3} // sanlock lets it in late
	late := []san.Fault{
		{Kind: san.FaultGarbage, Host: "kvm-b", Tool: "vgs", Stdout: `{"report":[{"vg":[]}]}`, Times: 10},
		{Kind: san.FaultExit, Host: "kvm-b", Tool: "lvs", Match: "vg_san", Times: 4, Stderr: "  Volume group \"vg_san\" not found\n  Cannot process volume group vg_san\n"},
	}
	for name, faults := range map[string][]san.Fault{"its lockspace starts late": {slow}, "its storage comes late": late} {
		t.Run(name, func(t *testing.T) {
			bootsBeside(t, func(c *Cluster, _, _ *Host) {
				vm1Runs(t, c)
				time.Sleep(time.Minute)
				for _, f := range faults {
					AddFault(t, c, f)
				}
			}, func(c *Cluster, _, b *Host) {
				require.NoError(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{}))
				time.Sleep(2 * time.Minute)
				assert.Equal(t, "ex", b.Mode(vm1))
			})
		})
	}
}
