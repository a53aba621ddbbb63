package daemon

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/run/runtest"
	"virtlvm/internal/config"
	"virtlvm/internal/journal"
)

func TestProgramsAreCounted(t *testing.T) {
	f := runtest.New(t)
	f.Expect("lvchange", "-aey", "vg/lv").Exit(5).Stderr("  LV locked by other host: vg/lv\n  Failed to lock logical volume vg/lv.\n")
	f.Expect("lvs", "-o", "lv_name")
	c := newCounters()
	r := meteredRunner{f, c}
	_, err := r.Run(t.Context(), run.Cmd{Name: "lvchange", Args: []string{"-aey", "vg/lv"}})
	require.Error(t, err, "what a program says goes on")
	_, err = r.Run(t.Context(), run.Cmd{Name: "lvs", Args: []string{"-o", "lv_name"}})
	require.NoError(t, err)
	c.called("kvm-\xff", time.Second, nil)
	c.called("kvm-b", time.Second, nil)
	c.called("kvm-b", time.Second, api.NewError(api.KindUnreachable, "kvm-b cannot be reached"))
	var b strings.Builder
	require.NoError(t, writeText(&b, c.registry))
	for _, want := range []string{
		`virtlvm_program_duration_seconds_count{program="lvchange -aey"} 1`,
		`virtlvm_program_duration_seconds_count{program="lvs"} 1`,
		`virtlvm_program_failures_total{class="held",program="lvchange -aey"} 1`,
		`virtlvm_peer_call_duration_seconds_count{host="kvm-b"} 2`,
		`virtlvm_peer_call_duration_seconds_bucket{host="kvm-?",le="1"} 1`,
		`virtlvm_peer_errors_total{host="kvm-b",kind="unreachable"} 1`,
	} {
		assert.Contains(t, b.String(), want+"\n")
	}
	assert.NotContains(t, b.String(), `,program="lvs"`)
	assert.Equal(t, "other", opLabel("--x"))
}

func TestTextfile(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Default()
	cfg.Paths.StateDir = dir
	cfg.Paths.RunDir = dir
	d := &Daemon{}
	d.config.Store(cfg)
	t.Setenv("VIRTLVM_HOST_NAME", "kvm-a")
	require.NoError(t, d.assemble(journal.New(journal.Options{Path: filepath.Join(dir, "virtlvm.db")}), slog.New(slog.DiscardHandler)))
	require.NoError(t, d.Store.Open(t.Context()))
	cfg.Paths.BreakGlass = filepath.Join(dir, "break-glass")
	require.NoError(t, os.WriteFile(cfg.Paths.BreakGlass, nil, 0o600))
	path := filepath.Join(dir, "virtlvm.prom")
	umask := syscall.Umask(0o077) // that of the unit
	t.Cleanup(func() { syscall.Umask(umask) })
	require.NoError(t, d.writeTextfile(t.Context(), path))
	info, err := os.Stat(path)
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o644), info.Mode(), "node_exporter is another user")
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	for _, want := range []string{
		"virtlvm_ready 0", "virtlvm_problems 0", "virtlvm_break_glass 1", `virtlvm_holds{mode="ex"} 0`, "virtlvm_promotions_pending 0", "virtlvm_pending_oldest_seconds 0",
		`virtlvm_journal_rows{table="command"} 0`, `virtlvm_spool_events{state="waiting"} 0`,
	} {
		assert.Contains(t, string(text), want+"\n")
	}
	left, err := filepath.Glob(filepath.Join(dir, "*.new"))
	require.NoError(t, err)
	assert.Empty(t, left)
	require.Error(t, d.writeTextfile(t.Context(), filepath.Join(dir, "nowhere", "virtlvm.prom")))
	// An unavailable database omits only the row counts.
	require.NoError(t, d.Store.Close())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, d.writeTextfile(ctx, path))
	text, err = os.ReadFile(path)
	require.NoError(t, err)
	assert.NotContains(t, string(text), "virtlvm_journal_rows")
}

func TestBackupSpaceMetrics(t *testing.T) {
	s := scrape{prometheus.NewRegistry()}
	s.backupSpace([]api.BackupSpace{
		{
			DirectorySpace: api.DirectorySpace{Dir: "/backup", Size: 1000, Free: 400},
			Policies:       []api.PolicySpace{{Policy: "nightly", Used: 500, NextRun: 50}},
			Guests:         []api.GuestSpace{{Guest: "db", UUID: "1", Used: 300}, {Guest: "db", UUID: "2", Used: 200}},
		},
		{DirectorySpace: api.DirectorySpace{Dir: "/sizeless\xff"}, Guests: []api.GuestSpace{{Guest: "web", Used: 7}}},
		{
			DirectorySpace: api.DirectorySpace{Dir: "/hung", Size: 1000, Free: 900}, Problem: "it does not respond",
			Policies: []api.PolicySpace{{Policy: "weekly", Used: 100}}, Guests: []api.GuestSpace{{Guest: "db", Used: 100}},
		},
	})
	var text strings.Builder
	require.NoError(t, writeText(&text, s))
	var samples []string
	for line := range strings.Lines(text.String()) {
		if !strings.HasPrefix(line, "#") {
			samples = append(samples, strings.TrimSpace(line))
		}
	}
	assert.ElementsMatch(t, []string{
		`virtlvm_backup_directory_size_bytes{directory="/backup"} 1000`,
		`virtlvm_backup_directory_free_bytes{directory="/backup"} 400`,
		`virtlvm_backup_policy_used_bytes{policy="nightly"} 500`,
		`virtlvm_backup_policy_next_run_bytes{policy="nightly"} 50`,
		`virtlvm_backup_guest_used_bytes{directory="/backup",guest="db"} 500`,
		`virtlvm_backup_guest_used_bytes{directory="/sizeless?",guest="web"} 7`,
	}, samples, "namesakes add up, and what is unknown is absent")
}

func TestPendingVolumes(t *testing.T) {
	now := time.Now()
	s := scrape{prometheus.NewRegistry()}
	var b strings.Builder
	s.pending([]api.Unwanted{
		{Wanted: "ex", Actual: "sh", Since: now.Add(-time.Minute)},
		{Wanted: "ex", Actual: "sh", Since: now.Add(-time.Hour)},
		{Wanted: "off", Actual: "ex", Since: now},
	}, now)
	require.NoError(t, writeText(&b, s))
	for _, want := range []string{
		`virtlvm_pending_volumes{actual="sh",wanted="ex"} 2`, `virtlvm_pending_volumes{actual="ex",wanted="off"} 1`,
		"virtlvm_pending_oldest_seconds 3600", "virtlvm_promotions_pending 2",
	} {
		assert.Contains(t, b.String(), want+"\n")
	}
}
