package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/test/san"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

// Patience is how long a condition is waited for where time is real: a machine with other
// work takes its time. What has a deadline of its own runs in a bubble of testing/synctest.
const Patience = 3 * time.Minute

// AwaitMode waits until a host has a lock mode on vm1 and nothing is on its way.
func AwaitMode(t *testing.T, h *Host, mode string) {
	t.Helper()
	require.Eventually(t, func() bool {
		h.Engine().Kick() // rather than wait for the next try
		return h.Mode("vm1") == mode
	}, Patience, 50*time.Millisecond, "%s should end with %s, has %s", h.Name, mode, h.Mode("vm1"))
	AwaitSettled(t, h)
}

// AddVolumes makes volumes in vg_san.
func AddVolumes(t *testing.T, c *Cluster, names ...string) {
	t.Helper()
	for _, name := range names {
		_, err := c.SAN.AddLV("vg_san", san.LVSpec{Name: name})
		require.NoError(t, err)
	}
}

// Define defines a guest with the UUID of number n on a host.
func Define(t *testing.T, h *Host, name string, n int, disks ...Disk) {
	t.Helper()
	_, err := h.Virt.Define(ctx, XML(name, UUID(n), disks...))
	require.NoError(t, err)
}

// AwaitSettled waits until nothing of a host is on its way.
func AwaitSettled(t *testing.T, h *Host) {
	t.Helper()
	h.Engine().Kick() // rather than wait for the next try
	require.Eventually(t, func() bool {
		s := h.Engine().Status(ctx)
		return len(s.Pending) == 0 && s.Holds.Ending == 0
	}, Patience, 5*time.Millisecond, "%+v", h.Engine().Status(ctx))
}

// MakeOverlay is WriteQcow2 for a test.
func MakeOverlay(t *testing.T, c *Cluster, lv, backing, format string) {
	t.Helper()
	require.NoError(t, WriteQcow2(c.SAN, lv, backing, format))
}
