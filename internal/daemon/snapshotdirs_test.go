package daemon

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/config"
)

// A requester can control a snapshot's contents, so it must not be written where the host loads code or
// configuration.
func TestSnapshotFolder(t *testing.T) {
	root := t.TempDir()
	at := func(path string) string { return filepath.Join(root, path) }
	for path, mode := range map[string]os.FileMode{
		"srv": 0o755, "srv/a": 0o700, "srv/a/b": 0o755, "srv/group": 0o775, "srv/group/a": 0o755, "srv/all": os.ModeSticky | 0o777,
		"srv-2": 0o755, "cron": 0o755, "data": 0o755, "data/a": 0o755,
	} {
		require.NoError(t, os.MkdirAll(at(path), 0o755))
		require.NoError(t, os.Chmod(at(path), mode))
	}
	require.NoError(t, os.Symlink(at("cron"), at("srv/link")))
	require.NoError(t, os.Symlink(at("data"), at("media")))
	require.NoError(t, os.WriteFile(at("srv/file"), nil, 0o600))
	allowed := []string{at("none"), at("srv"), at("media"), at("srv/group/a")}
	for _, path := range []string{"srv", "srv/a", "srv/a/b", "data", "data/a", "srv/group/a"} {
		assert.NoError(t, snapshotFolder(at(path), allowed), path)
	}
	for path, want := range map[string]string{
		"cron":      "snapshot files are allowed only under " + at("none") + ", " + at("srv") + ", " + at("media") + ", " + at("srv/group/a") + " (volumes.snapshot_dirs in virtlvm.toml)",
		"srv-2":     "snapshot files are allowed only under ",
		"":          "snapshot files are allowed only under ",
		"none/a":    "snapshot files are allowed only under ",
		"srv/none":  "no such file or directory",
		"srv/link":  at("srv/link") + " is not a directory",
		"srv/file":  at("srv/file") + " is not a directory",
		"srv/group": at("srv/group") + " is writable by users other than root, who could redirect the snapshot",
		"srv/all":   at("srv/all") + " is writable by users other than root, who could redirect the snapshot",
	} {
		assert.ErrorContains(t, snapshotFolder(at(path), allowed), want, path)
	}
	assert.ErrorContains(t, snapshotFolder("/etc/cron.d", nil), "snapshot files are disabled (volumes.snapshot_dirs in virtlvm.toml is empty)")

	d := &Daemon{}
	d.config.Store(config.Default())
	assert.ErrorContains(t, d.writable("/var/spool/cron/crontabs"), "snapshot files are allowed only under /srv, /mnt, /media, /var/backups (")
}
