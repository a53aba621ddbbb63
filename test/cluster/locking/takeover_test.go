package locking

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
)

func TestTakeover(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "vm1")
	for _, tc := range []struct {
		activated        string
		extra            string
		running, stopped string
	}{
		{"ex", "", "ex", "un"},
		{"sh", "", "ex", "un"},
		{"ex", "<readonly/>", "sh", "un"},
		{"sh", "<readonly/>", "sh", "sh"},
	} {
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1", Extra: tc.extra})
		cluster.ActivateAsOperator(t, a, "vm1", tc.activated)
		require.NoError(t, a.Virt.Start(ctx, "vm1"), tc)
		assert.Equal(t, tc.running, a.Mode("vm1"), tc)
		require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
		assert.Equal(t, tc.stopped, a.Mode("vm1"), tc)
	}
}

func TestRefusedTakeoverKeepsTheOperatorsHold(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "vm1", "data")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "data"})
	cluster.ActivateAsOperator(t, a, "vm1", "sh")
	cluster.ActivateAsOperator(t, b, "data", "ex")
	require.ErrorContains(t, a.Virt.Start(ctx, "vm1"), "vg_san/data is held exclusively by kvm-b")
	require.NoError(t, a.LVM.Open("vg_san", "vm1", 4711))
	require.ErrorContains(t, a.Virt.Start(ctx, "vm1"), "vg_san/vm1 is open on this host")

	a.StopDaemon()
	a.StartDaemon()
	assert.Len(t, a.Engine().HoldsBy(model.OwnerOperator), 1)
	assert.Equal(t, "sh", a.Mode("vm1"))
}
