// Package atomicfile replaces files so that readers, concurrent writers and a power failure see either the old or the
// new content.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"
)

// Write replaces a file atomically and durably. The umask does not apply to mode.
func Write(path string, content []byte, mode fs.FileMode) error {
	return WriteOwned(path, content, mode, -1, -1)
}

// WriteOwned is Write with an owner and a group. -1 selects those of this process.
func WriteOwned(path string, content []byte, mode fs.FileMode, uid, gid int) error {
	// A file that is created elsewhere would keep the SELinux label of that directory.
	f, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)))
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Chown(uid, gid), f.Chmod(mode)); err == nil {
		err = f.CloseAtomicallyReplace()
	}
	if err != nil {
		return errors.Join(err, f.Cleanup())
	}
	return Sync(filepath.Dir(path))
}

// Sync commits a file, or the names in a directory, to the disk.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
