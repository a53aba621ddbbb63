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

	"virtlvm/internal/cluster/departure"
	"virtlvm/test/san"
)

func fault(t *testing.T, c *Cluster, f san.Fault) int {
	t.Helper()
	id, err := c.SAN.AddFault(f)
	require.NoError(t, err)
	return id
}

// breakDatabase makes every write fail, as on a full or read-only disk.
func (h *Host) breakDatabase(t *testing.T) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(h.dir, "state.away"), nil, 0o600))
	h.swapState(t)
	require.NoError(t, h.Store().Close())
}

// swapState exchanges the state directory and a file in one step, because the daemon would recreate a missing directory.
func (h *Host) swapState(t *testing.T) {
	t.Helper()
	state := filepath.Join(h.dir, "state")
	require.NoError(t, unix.Renameat2(unix.AT_FDCWD, state, unix.AT_FDCWD, state+".away", unix.RENAME_EXCHANGE))
}

func (h *Host) mendDatabase(t *testing.T) {
	t.Helper()
	h.swapState(t)
	h.c.Advance(time.Minute)
}

// hostFile returns the content of a file, or "" if it is missing.
func hostFile(h *Host, path string) string {
	data, _ := os.ReadFile(h.dir + path)
	return string(data)
}

func hit(t *testing.T, c *Cluster, id int) {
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
	}, patience, time.Millisecond, "the fault was not met")
}

// loseJournal spoils the database of the daemon that runs, which begins a new one.
func (h *Host) loseJournal() {
	t := h.c.T
	t.Helper()
	db := filepath.Join(h.dir, "state", "virtlvm.db")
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
		h.c.Advance(3 * time.Second)
		all, _ := filepath.Glob(db + ".corrupt-*")
		return len(all) > 0 && h.Store().Health(ctx) == nil
	}, patience, 10*time.Millisecond)
}

// onBridge connects a guest to br0.
func onBridge(doc []byte) []byte {
	return bytes.Replace(doc, []byte("</devices>"), []byte("<interface type='bridge'><source bridge='br0'/></interface></devices>"), 1)
}

// setUplink creates the bridge br0 of a host, and sets the carrier of its uplink.
func (h *Host) setUplink(up bool) {
	const net = "/sys/class/net/"
	for _, dir := range []string{"br0/bridge", "br0/lower_eth0", "eth0/device"} {
		require.NoError(h.c.T, os.MkdirAll(h.dir+net+dir, 0o755))
	}
	carrier := map[bool]string{true: "1", false: "0"}[up]
	changes, _ := strconv.Atoi(hostFile(h, net+"eth0/carrier_changes"))
	if hostFile(h, net+"eth0/carrier") != carrier {
		changes++
	}
	for file, text := range map[string]string{"br0/flags": "0x1003", "eth0/carrier": carrier, "eth0/carrier_changes": strconv.Itoa(changes)} {
		require.NoError(h.c.T, os.WriteFile(h.dir+net+file, []byte(text), 0o600))
	}
}

// isolate cuts a host off from the others.
func (h *Host) isolate() {
	h.c.Cut.Set(func(from, to, _ string) bool { return from == h.Name || to == h.Name })
}

// skipNoReturn sets the wall clock of hosts ahead, so that any guest may return to them.
func skipNoReturn(hosts []*Host) {
	for _, h := range hosts {
		h.Skew.Set(h.Skew.Get() + departure.NoReturn)
	}
}
