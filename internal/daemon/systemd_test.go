package daemon

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/task"
	"virtlvm/internal/daemon/node"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/running"
)

// At host shutdown the daemon releases volumes, however long the stop has taken. If only the daemon
// stops, or the state is unknown, the locks are kept.
func TestStopWithTheHost(t *testing.T) {
	for name, tt := range map[string]struct {
		systemctl string
		down      bool
	}{
		"the host":     {"echo stopping; exit 1", true},
		"alone":        {"echo running", false},
		"while broken": {"echo degraded; exit 1", false},
		"not known":    {"exit 1", false},
	} {
		t.Run(name, func(t *testing.T) {
			d, dir := host(t, false, nil), t.TempDir()
			require.NoError(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\n[ $1 = is-system-running ] || exit 3\n"+tt.systemctl+"\n"), 0o700))
			var log bytes.Buffer
			cfg := d.Config()
			cfg.Paths.StateDir, cfg.Paths.RunDir, cfg.Paths.LibvirtRun = dir, dir, dir
			cfg.Paths.Tools = []string{dir}
			require.NoError(t, os.Mkdir(d.outDir(), 0o700))
			store := journal.New(journal.Options{Path: filepath.Join(dir, "virtlvm.db")})
			require.NoError(t, d.assemble(store, slog.New(slog.NewTextHandler(&log, nil))))
			endless := task.Task{Name: node.TaskCommands, Run: func(ctx context.Context) { <-ctx.Done() }}
			d.Background.Start(t.Context(), endless)
			require.NoError(t, d.stop(func() {}, time.Millisecond))
			assert.Equal(t, tt.down, bytes.Contains(log.Bytes(), []byte("host is shutting down")), "%s", log.String())
		})
	}
}

func TestGuestsRun(t *testing.T) {
	d, dir := host(t, false, nil), t.TempDir()
	d.Guests = running.New(dir, "/proc")
	assert.False(t, d.guestsRun())
	require.NoError(t, os.WriteFile(filepath.Join(dir, "vm1.xml"), nil, 0o600))
	assert.True(t, d.guestsRun())
}
