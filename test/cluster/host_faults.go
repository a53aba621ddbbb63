package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/test/san"
)

// AddFault adds a fault to the SAN, and returns its ID.
func AddFault(t *testing.T, c *Cluster, f san.Fault) int {
	t.Helper()
	id, err := c.SAN.AddFault(f)
	require.NoError(t, err)
	return id
}

// BreakDatabase makes every write fail, as on a full or read-only disk.
func (h *Host) BreakDatabase(t *testing.T) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(h.Dir, "state.away"), nil, 0o600))
	h.SwapState(t)
	require.NoError(t, h.Store().Close())
}

// SwapState exchanges the state directory and a file in one step, because the daemon would recreate a missing directory.
func (h *Host) SwapState(t *testing.T) {
	t.Helper()
	state := filepath.Join(h.Dir, "state")
	require.NoError(t, unix.Renameat2(unix.AT_FDCWD, state, unix.AT_FDCWD, state+".away", unix.RENAME_EXCHANGE))
}

// MendDatabase undoes BreakDatabase.
func (h *Host) MendDatabase(t *testing.T) {
	t.Helper()
	h.SwapState(t)
	h.Cluster.Advance(time.Minute)
}

// HostFile returns the content of a file, or "" if it is missing.
func HostFile(h *Host, path string) string {
	data, _ := os.ReadFile(h.Dir + path)
	return string(data)
}

// AwaitFault waits until a fault has occurred.
func AwaitFault(t *testing.T, c *Cluster, id int) {
	t.Helper()
	require.Eventually(t, func() bool {
		all, err := c.SAN.Faults()
		require.NoError(t, err)
		for _, f := range all {
			if f.ID == id {
				return f.Hit > 0
			}
		}
		return false
	}, Patience, time.Millisecond, "the fault was not met")
}

// LoseJournal spoils the database of the daemon that runs, which begins a new one.
func (h *Host) LoseJournal() {
	t := h.Cluster.T
	t.Helper()
	db := filepath.Join(h.Dir, "state", "virtlvm.db")
	for _, name := range []string{db, db + "-wal"} {
		info, err := os.Stat(name)
		require.NoError(t, err)
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte(strings.Repeat("garbage!", int(info.Size()/8))), 0)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	require.Eventually(t, func() bool {
		h.Engine().Kick()
		h.Cluster.Advance(3 * time.Second)
		all, _ := filepath.Glob(db + ".corrupt-*")
		return len(all) > 0 && h.Store().Health(ctx) == nil
	}, Patience, 10*time.Millisecond)
}

// OnBridge connects a guest to br0.
func OnBridge(doc []byte) []byte {
	return bytes.Replace(doc, []byte("</devices>"), []byte("<interface type='bridge'><source bridge='br0'/></interface></devices>"), 1)
}

// SetUplink creates the bridge br0 of a host, and sets the carrier of its uplink.
func (h *Host) SetUplink(up bool) {
	const net = "/sys/class/net/"
	for _, dir := range []string{"br0/bridge", "br0/lower_eth0", "eth0/device"} {
		require.NoError(h.Cluster.T, os.MkdirAll(h.Dir+net+dir, 0o755))
	}
	carrier := map[bool]string{true: "1", false: "0"}[up]
	changes, _ := strconv.Atoi(HostFile(h, net+"eth0/carrier_changes"))
	if HostFile(h, net+"eth0/carrier") != carrier {
		changes++
	}
	for file, text := range map[string]string{"br0/flags": "0x1003", "eth0/carrier": carrier, "eth0/carrier_changes": strconv.Itoa(changes)} {
		require.NoError(h.Cluster.T, os.WriteFile(h.Dir+net+file, []byte(text), 0o600))
	}
}

// Isolate cuts a host off from the others.
func (h *Host) Isolate() {
	h.Cluster.Cut.Set(func(from, to, _ string) bool { return from == h.Name || to == h.Name })
}

// SkipNoReturn sets the wall clock of hosts ahead, so that any guest may return to them.
func SkipNoReturn(hosts []*Host) {
	for _, h := range hosts {
		h.Skew.Set(h.Skew.Get() + failoverstate.NoReturn)
	}
}
