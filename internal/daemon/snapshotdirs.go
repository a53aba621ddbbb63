package daemon

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// writable checks that a snapshot may be written to dir, a resolved path. It rejects directories that
// systemd makes private to the daemon, because a job would not see the same files.
func (d *Daemon) writable(dir string) error {
	if err := snapshotFolder(dir, d.config.Load().Volumes.SnapshotDirs); err != nil {
		return err
	}
	for _, private := range []string{"/tmp", "/var/tmp"} {
		if dir == private || strings.HasPrefix(dir, private+"/") {
			return fmt.Errorf("virtlvmd uses a private %s; choose another directory", private)
		}
	}
	return unix.Access(dir, unix.W_OK)
}

// snapshotFolder checks that dir is within an allowed directory. A guest controls the contents of a
// snapshot and the requester need not be root, so a file in /etc/cron.d, for example, would grant root
// access.
func snapshotFolder(dir string, allowed []string) error {
	err := fmt.Errorf("snapshot files are allowed only under %s (volumes.snapshot_dirs in virtlvm.toml)", strings.Join(allowed, ", "))
	if len(allowed) == 0 {
		err = errors.New("snapshot files are disabled (volumes.snapshot_dirs in virtlvm.toml is empty)")
	}
	for _, top := range allowed {
		top, topErr := filepath.EvalSymlinks(top)
		if topErr != nil {
			continue // the directory does not exist
		}
		if rel, relErr := filepath.Rel(top, dir); relErr != nil || !filepath.IsLocal(rel) {
			continue
		}
		if err = rootsAlone(dir, top); err == nil {
			return nil
		}
	}
	return err
}

// rootsAlone checks that only the daemon's user, root, can replace any component from top down to the
// new file with a symbolic link.
func rootsAlone(dir, top string) error {
	for at := dir; ; at = filepath.Dir(at) {
		var s unix.Stat_t
		switch err := unix.Lstat(at, &s); {
		case err != nil:
			return err
		case s.Mode&unix.S_IFMT != unix.S_IFDIR:
			return fmt.Errorf("%s is not a directory", at)
		case int(s.Uid) != os.Geteuid() || s.Mode&0o022 != 0:
			return fmt.Errorf("%s is writable by users other than root, who could redirect the snapshot", at)
		case at == top:
			return nil
		}
	}
}
