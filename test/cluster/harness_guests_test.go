package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/test/san"
)

// patience is how long a condition is waited for where time is real: a machine with other
// work takes its time. What has a deadline of its own runs in a bubble of testing/synctest.
const patience = 3 * time.Minute

var ctx = context.Background()

// ends waits until a host has a lock mode on vm1 and nothing is on its way.
func ends(t *testing.T, h *Host, mode string) {
	t.Helper()
	require.Eventually(t, func() bool {
		h.Engine().Kick() // rather than wait for the next try
		return h.Mode("vm1") == mode
	}, patience, 50*time.Millisecond, "%s should end with %s, has %s", h.Name, mode, h.Mode("vm1"))
	settled(t, h)
}

// lvs makes volumes in vg_san.
func lvs(t *testing.T, c *Cluster, names ...string) {
	t.Helper()
	for _, name := range names {
		_, err := c.SAN.AddLV("vg_san", san.LVSpec{Name: name})
		require.NoError(t, err)
	}
}

func define(t *testing.T, h *Host, name string, n int, disks ...Disk) {
	t.Helper()
	_, err := h.Virt.Define(ctx, XML(name, UUID(n), disks...))
	require.NoError(t, err)
}

// settled waits until nothing of a host is on its way.
func settled(t *testing.T, h *Host) {
	t.Helper()
	h.Engine().Kick() // rather than wait for the next try
	require.Eventually(t, func() bool {
		s := h.Engine().Status(ctx)
		return len(s.Pending) == 0 && s.Holds.Ending == 0
	}, patience, 5*time.Millisecond, "%+v", h.Engine().Status(ctx))
}

func qcow2(t *testing.T, c *Cluster, lv, backing, format string) {
	t.Helper()
	require.NoError(t, writeQcow2(c.SAN, lv, backing, format))
}
