package locking

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// secondVG makes vg_two with a volume "data".
func secondVG(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	require.NoError(t, c.SAN.AddVG(san.VGSpec{Name: "vg_two"}))
	_, err := c.SAN.AddLV("vg_two", san.LVSpec{Name: "data"})
	require.NoError(t, err)
}

func TestRawDiskIsNeverRead(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "raw", "victim")
	cluster.MakeOverlay(t, c, "raw", "/dev/vg_san/victim", "raw") // what a guest could write itself
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "raw"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "un", a.Mode("victim"))
}

func TestChainWithCycle(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "one", "two")
	cluster.MakeOverlay(t, c, "one", "/dev/vg_san/two", "qcow2")
	cluster.MakeOverlay(t, c, "two", "/dev/vg_san/one", "qcow2")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "one", Format: "qcow2"})
	err := a.Virt.Start(ctx, "vm1")
	require.Error(t, err)
	assert.Contains(t, err.Error(), "cycle")
	cluster.AwaitSettled(t, a)
	assert.Equal(t, []string{"un", "un"}, []string{a.Mode("one"), a.Mode("two")}, "nothing is left half-activated")
}

func TestOneOfEightIsHeldElsewhere(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	var disks []cluster.Disk
	for i := range 8 {
		cluster.AddVolumes(t, c, fmt.Sprintf("d%d", i))
		disks = append(disks, cluster.Disk{Path: fmt.Sprintf("d%d", i)})
	}
	cluster.Define(t, a, "vm1", 1, disks...)
	_, err := b.Run("lvchange", "-aey", "vg_san/d5")
	require.NoError(t, err)
	err = a.Virt.Start(ctx, "vm1")
	require.Error(t, err)
	assert.Contains(t, err.Error(), "vg_san/d5 is held exclusively by kvm-b")
	cluster.AwaitSettled(t, a)
	for i := range 8 {
		assert.Equal(t, "un", a.Mode(fmt.Sprintf("d%d", i)), "the seven others are undone")
	}
	assert.Equal(t, "ex", b.Mode("d5"))
}

func TestAnotherVolumeGroupAtFault(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	require.NoError(t, c.SAN.AddVG(san.VGSpec{Name: "zz-2"}))
	_, err := c.SAN.AddLV("zz-2", san.LVSpec{Name: "data-1"})
	require.NoError(t, err)
	cluster.AddVolumes(t, c, "root")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "root"}, cluster.Disk{Path: "/dev/mapper/zz--2-data--1"})
	_, err = b.Run("lvchange", "-asy", "zz-2/data-1")
	require.NoError(t, err)
	err = a.Virt.Start(ctx, "vm1")
	require.Error(t, err)
	assert.Contains(t, err.Error(), "zz-2/data-1 is held shared by kvm-b")
	cluster.AwaitSettled(t, a)
	assert.Equal(t, "un", a.Mode("root"), "what was taken in the first group is undone")
	_, err = b.Run("lvchange", "-an", "zz-2/data-1")
	require.NoError(t, err)
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
}

func TestUnmanagedDisks(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	_, err := c.SAN.AddLV("vg_plain", san.LVSpec{Name: "local"})
	require.NoError(t, err)
	_, err = a.Run("lvchange", "-aey", "vg_plain/local")
	require.NoError(t, err)
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "/dev/vg_plain/local"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	assert.True(t, a.LVM.Active("vg_plain", "local"), "what is out of scope is never touched")
}

func TestMissingVolume(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "nosuch"})
	err := a.Virt.Start(ctx, "vm1")
	require.Error(t, err)
	assert.Contains(t, err.Error(), "virtlvm: cannot start vm1: volume vg_san/nosuch (disk vda) does not exist")
}

func TestSameVolumeTwice(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "disk")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "disk"}, cluster.Disk{Path: "/dev/mapper/vg_san-disk"})
	err := a.Virt.Start(ctx, "vm1")
	require.Error(t, err)
	assert.Contains(t, err.Error(), "vg_san/disk is used twice (disk vda as writable, disk vdb as writable)")
	cluster.Define(t, a, "vm2", 2, cluster.Disk{Path: "disk", Extra: "<readonly/>"}, cluster.Disk{Path: "disk", Extra: "<readonly/>"})
	require.NoError(t, a.Virt.Start(ctx, "vm2"), "reading it twice harms nobody")
	assert.Equal(t, "sh", a.Mode("disk"))
}

func TestHundredDisks(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	var disks []cluster.Disk
	for i := range 100 {
		cluster.AddVolumes(t, c, fmt.Sprintf("d%d", i))
		disks = append(disks, cluster.Disk{Path: fmt.Sprintf("d%d", i)})
	}
	a.LVMTimeout.Set(time.Minute) // the fake is slow with many volumes under the race detector
	xml := cluster.XML("vm1", cluster.UUID(1), disks...)
	_, err := a.Virt.Define(ctx, xml)
	require.NoError(t, err)
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	commands, err := a.Store().Commands(ctx, api.CommandFilter{Limit: 1000})
	require.NoError(t, err)
	changes := 0
	for _, cmd := range commands {
		if cmd.Kind == "activate" {
			changes++
		}
	}
	assert.Equal(t, 1, changes, "one lvchange for a volume group and mode")
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	assert.Equal(t, "un", a.Mode("d99"))
}

// LVM cannot share a thin volume: who only reads it has it exclusively, with others on the same host.
func TestReaderOfWhatCannotBeShared(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	_, err := a.Run("lvcreate", "--type", "thin-pool", "-L", "1g", "-n", "pool", "vg_san")
	require.NoError(t, err)
	_, err = a.Run("lvcreate", "-V", "1g", "--thinpool", "pool", "-n", "cd", "vg_san")
	require.NoError(t, err)
	for _, h := range []*cluster.Host{a, b} {
		for i, name := range []string{"vm1", "vm2"} {
			cluster.Define(t, h, name, i+1, cluster.Disk{Path: "cd", Extra: "<readonly/>"})
		}
	}
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.NoError(t, a.Virt.Start(ctx, "vm2"))
	assert.Equal(t, "ex", a.Mode("cd"))
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	assert.Equal(t, "ex", a.Mode("cd"))
	require.NoError(t, a.Virt.Destroy(ctx, "vm2"))

	// The pool stays active where it was made, and with it the lock.
	err = b.Virt.Start(ctx, "vm1")
	require.Error(t, err)
	assert.Contains(t, err.Error(), "run 'ssh kvm-a lvchange -an vg_san/cd vg_san/pool' if it is unused")
	_, err = a.Run("lvchange", "-an", "vg_san/cd", "vg_san/pool")
	require.NoError(t, err)
	require.NoError(t, b.Virt.Start(ctx, "vm1"))

	_, err = b.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/cd", Mode: "sh"}, "operator uid 0")
	assert.ErrorContains(t, err, "cannot activate vg_san/cd in shared mode: LVM does not support shared activation of type thin")
}
