package locking

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// refusedIn migrates vm1, which must be refused for a reason while libvirt still waits for the hook.
func refusedIn(t *testing.T, c *cluster.Cluster, from, to string, most time.Duration, text string) {
	t.Helper()
	began := time.Now()
	err := migrate(c, from, to, fakevirt.MigrateOptions{})
	require.Error(t, err)
	assert.Contains(t, err.Error(), text)
	assert.LessOrEqual(t, time.Since(began), most)
}

// Straight back, while a backup has the volume open on the destination.
func TestMigrateBackWhileItIsOpenThere(t *testing.T) {
	suite.Ordinary(t)
	inBubble(t, pair(), func(t *testing.T, c *cluster.Cluster) {
		a := c.Hosts["kvm-a"]
		require.NoError(t, a.LVM.Open("vg_san", "vm1", 1))
		require.NoError(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{}))
		refusedIn(t, c, "kvm-b", "kvm-a", 40*time.Second, "vg_san/vm1 still has an earlier hold (ending) on this host")
		require.NoError(t, a.LVM.CloseVolume("vg_san", "vm1", 1))
	})
}

func TestLendWithoutLvmlockd(t *testing.T) {
	suite.Ordinary(t)
	inBubble(t, pair(), func(t *testing.T, c *cluster.Cluster) {
		a := c.Hosts["kvm-a"]
		require.NoError(t, a.LVM.StopLvmlockd())
		refusedIn(t, c, "kvm-a", "kvm-b", time.Second, "lvmlockd is not running on kvm-a")
		require.NoError(t, a.LVM.StartLvmlockd(true))
	})
}

// The source cannot have its volumes exclusively, whatever it tries.
func TestLendWhatIsNotExclusive(t *testing.T) {
	suite.Ordinary(t)
	inBubble(t, pair(), func(t *testing.T, c *cluster.Cluster) {
		id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Host: "kvm-b", Tool: "lvchange", Match: "-aey", Stderr: "  no"})
		require.NoError(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{}))
		refusedIn(t, c, "kvm-b", "kvm-a", 40*time.Second, "vg_san/vm1 of guest vm1 is not yet held exclusively on kvm-b")
		require.NoError(t, c.SAN.ClearFaults(id))
	})
}

// Both hosts have something to wait for, one after the other: the reason comes all the same.
func TestMigrateBackWhileBothWait(t *testing.T) {
	suite.Ordinary(t)
	inBubble(t, pair(), func(t *testing.T, c *cluster.Cluster) {
		a := c.Hosts["kvm-a"]
		require.NoError(t, a.LVM.Open("vg_san", "vm1", 1))
		id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Host: "kvm-b", Tool: "lvchange", Match: "-aey", Stderr: "  no"})
		require.NoError(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{}))
		time.AfterFunc(25*time.Second, func() { assert.NoError(t, a.LVM.CloseVolume("vg_san", "vm1", 1)) })
		refusedIn(t, c, "kvm-b", "kvm-a", 50*time.Second, "vg_san/vm1 of guest vm1 is not yet held exclusively on kvm-b")
		require.NoError(t, c.SAN.ClearFaults(id))
	})
}

// The source does not manage the volume group any more, and would never let go of what it lends.
func TestLendOutOfScope(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	a.StopDaemon()
	a.Scope.Set(func(string) bool { return false })
	a.StartDaemon()
	require.ErrorContains(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{}), "vg_san is no longer managed on kvm-a; see [scope]")
	assert.Equal(t, "ex un", a.Mode("vm1")+" "+b.Mode("vm1"))
}

// A guest reads the volume of one that migrates. Its host has looked who shares the volume before the destination
// has, and asks the source when that has just let go.
func TestReaderBesideAMigration(t *testing.T) {
	suite.Ordinary(t)
	inBubble(t, []string{"kvm-a", "kvm-b", "kvm-c"}, func(t *testing.T, c *cluster.Cluster) {
		b := c.Hosts["kvm-b"]
		cluster.Define(t, b, "reader", 3, cluster.Disk{Path: vm1, Extra: "<readonly/>"})
		read, moved := make(chan error, 1), make(chan struct{})
		c.Tamper.Set(func(path string, answer any) (any, error) {
			if path == api.CallLend.Path {
				go func() { read <- b.Virt.Start(ctx, "reader") }()
				time.Sleep(time.Second)
				assert.Equal(t, "sh", b.Mode(vm1))
			}
			return answer, nil
		})
		c.Cut.Set(func(_, to, path string) bool {
			if path == api.CallWriters.Path && to == "kvm-a" {
				<-moved
			}
			return false
		})
		require.NoError(t, migrate(c, "kvm-a", "kvm-c", fakevirt.MigrateOptions{}))
		close(moved)
		require.ErrorContains(t, <-read, "vg_san/vm1 is in use for writing by guest vm1, which is being migrated from or to kvm-c")
	})
}

// Another hook prints the domain as it was before ours: the grant is lost, and with it all that tells
// the migration from a second start of the guest.
func TestAnotherHookDropsTheGrant(t *testing.T) {
	suite.Ordinary(t)
	inBubble(t, pair(), func(t *testing.T, c *cluster.Cluster) {
		c.Options.Tamper = func(_ *cluster.Host, call *api.HookCall) {
			if call.Op == "prepare" {
				call.XML = cluster.XML(vm1, cluster.UUID(1), cluster.Disk{Path: vm1})
			}
		}
		err := migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{})
		require.ErrorContains(t, err, "guest vm1 is being migrated to this host from kvm-a; wait for the migration to finish (if the migration "+
			"itself fails with this error, another hook in /etc/libvirt/hooks/qemu.d removed the virtlvm grant from the domain XML)")
		c.PollUnsettled(time.Minute)
		assert.Equal(t, []string{"ex", "un"}, []string{c.Hosts["kvm-a"].Mode(vm1), c.Hosts["kvm-b"].Mode(vm1)})
	})
}

// slowly starts a guest while the command for one of its volumes takes its time, does something meanwhile, and
// returns how the start ended.
func slowly(t *testing.T, c *cluster.Cluster, h *cluster.Host, guest, volume string, meanwhile func()) error {
	t.Helper()
	id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Host: h.Name, Tool: "lvchange", Volume: volume})
	ended := make(chan error, 1)
	go func() { ended <- h.Virt.Start(ctx, guest) }()
	require.Eventually(t, func() bool {
		all, err := c.SAN.Faults()
		return err == nil && all[0].Hit > 0
	}, cluster.Patience, 5*time.Millisecond)
	meanwhile()
	require.NoError(t, c.SAN.ClearFaults(id))
	return <-ended
}

// Two guests read one image. While the second one starts, and is refused for another disk, the first one ends.
func TestRefusedWhileTheOtherReaderEnds(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "base")
	secondVG(t, c)
	base := cluster.Disk{Path: "base", Extra: "<readonly/>"}
	cluster.Define(t, a, "r1", 1, base)
	cluster.Define(t, a, "r2", 2, base, cluster.Disk{Path: "/dev/vg_two/data"})
	cluster.Define(t, b, "vm3", 3, cluster.Disk{Path: "/dev/vg_two/data"})
	require.NoError(t, a.Virt.Start(ctx, "r1"))
	require.NoError(t, b.Virt.Start(ctx, "vm3"))
	require.ErrorContains(t, slowly(t, c, a, "r2", "vg_two/data", func() {
		require.NoError(t, a.Virt.Destroy(ctx, "r1"))
	}), "vg_two/data is held")
	cluster.AwaitSettled(t, a)
	assert.Equal(t, "un", a.Mode("base"))
}

// While a start waits its volume is removed, and its name given to another one: that is not touched.
func TestANameThatChangesDuringAStart(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a", "kvm-b")
		a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
		cluster.AddVolumes(t, c, "vm1", "slow")
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
		cluster.Define(t, a, "vm2", 2, cluster.Disk{Path: "slow"})
		waits := make(chan error, 1)
		require.NoError(t, slowly(t, c, a, "vm2", "vg_san/slow", func() {
			go func() { waits <- a.Virt.Start(ctx, "vm1") }()
			time.Sleep(300 * time.Millisecond) // it has read what vm1 is, and waits for the turn of vg_san
			out, err := b.Run("lvremove", "-y", "vg_san/vm1")
			require.NoError(t, err, out)
			cluster.AddVolumes(t, c, "vm1")
			c.Advance(10 * time.Second)
		}))
		require.ErrorContains(t, <-waits, "vg_san/vm1 was replaced or removed while the guest was starting")
		assert.Equal(t, "un", a.Mode("vm1"))
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
	})
}
