package daemon

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// writable is nil if a snapshot may be written to a folder, named by its real path, and what this daemon makes there
// is there for a job of its, too: systemd keeps some from the daemon.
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

// snapshotFolder is nil for a folder at or below one of those that root allows. What is in a snapshot a guest has
// written, and who asks for it need not be root: in /etc/cron.d, say, it would be root's own command.
func snapshotFolder(dir string, allowed []string) error {
	err := fmt.Errorf("snapshot files are allowed only under %s (volumes.snapshot_dirs in virtlvm.toml)", strings.Join(allowed, ", "))
	if len(allowed) == 0 {
		err = errors.New("snapshot files are disabled (volumes.snapshot_dirs in virtlvm.toml is empty)")
	}
	for _, top := range allowed {
		top, topErr := filepath.EvalSymlinks(top)
		if topErr != nil {
			continue // it is not there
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

// rootsAlone is nil if from top down to dir nobody but root, as whom this runs, can put a link in the place of a folder
// or of the file that is made there.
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
