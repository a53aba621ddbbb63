package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"virtlvm/internal/kinds/kit"
)

// planFile validates the name of a new file and resolves its symbolic links, whose targets may change later.
func (k volumeSnapshot) planFile(path string) (string, error) {
	if path != filepath.Clean(path) || strings.HasPrefix(path, "/dev/") || strings.ContainsFunc(path, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return "", kit.BadRequest("invalid destination %q: specify the absolute path of a file, or a volume as VG/LV", path)
	}
	dir := filepath.Dir(path)
	if at, err := filepath.EvalSymlinks(dir); err == nil { // a missing directory is reported below
		dir = at
	}
	if err := k.writable(dir); err != nil {
		return "", err
	}
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() {
		return "", kit.BadRequest("directory %s does not exist on %s", dir, k.Host)
	}
	path = filepath.Join(dir, filepath.Base(path))
	switch _, err := os.Lstat(path); {
	case err == nil:
		return "", kit.InUse("%s already exists on %s; specify another file", path, k.Host)
	case !errors.Is(err, fs.ErrNotExist):
		return "", kit.BadRequest("cannot access %s: %v", path, err)
	}
	return path, nil
}

// writable returns nil if snapshots may be created in a directory.
func (k volumeSnapshot) writable(dir string) error {
	if k.Writable == nil {
		return nil
	}
	if err := k.Writable(dir); err != nil {
		return kit.BadRequest("cannot write to %s: %v", dir, err)
	}
	return nil
}

// createFile creates a sparse file that only root can read.
func createFile(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}
