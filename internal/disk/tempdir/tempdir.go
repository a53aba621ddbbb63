// Package tempdir makes temporary directories that do not outlast a killed process for good. The process holds a lock on its
// directory, which the kernel releases however it ends, and Sweep removes the directories without one.
package tempdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// The suffix sets these directories apart from those that are in use without a lock, as by a job of release 0.6.0.
const (
	prefix = "virtlvm-"
	suffix = ".held"
)

// Dir is a private directory. Its owner must call Remove.
type Dir struct {
	Path string
	lock *os.File
}

// Make creates a directory in parent whose name tells its purpose. It first sweeps those of the calling user.
func Make(parent, purpose string) (Dir, error) {
	_ = Sweep(parent, os.Geteuid()) //nolint:errcheck // a leftover is no obstacle, and the next call tries again
	for {
		path, err := os.MkdirTemp(parent, prefix+purpose+"-*"+suffix)
		if err != nil {
			return Dir{}, err
		}
		dir, err := take(path)
		if isTaken(err) { // by a sweep, which removes it
			continue
		}
		if err != nil {
			return Dir{}, errors.Join(err, os.Remove(path)) //nolint:gosec // MkdirTemp has chosen the path
		}
		return dir, nil
	}
}

// Remove deletes the directory with its content. What it cannot delete is left to Sweep.
func (d Dir) Remove() { _ = d.remove() } //nolint:errcheck // see above

func (d Dir) remove() error { return errors.Join(os.RemoveAll(d.Path), d.lock.Close()) }

// Sweep removes the directories in parent that belong to a user, and whose process has ended.
func Sweep(parent string, uid int) error {
	entries, err := os.ReadDir(parent)
	if err != nil {
		return err
	}
	var failures []error
	for _, entry := range entries {
		path := filepath.Join(parent, entry.Name())
		hasOurName := strings.HasPrefix(entry.Name(), prefix) && strings.HasSuffix(entry.Name(), suffix)
		if hasOurName && entry.IsDir() && belongsTo(path, uid) {
			failures = append(failures, removeAbandoned(path))
		}
	}
	return errors.Join(failures...)
}

func belongsTo(path string, uid int) bool {
	var stat unix.Stat_t
	return unix.Lstat(path, &stat) == nil && int(stat.Uid) == uid
}

func removeAbandoned(path string) error {
	dir, err := take(path)
	if isTaken(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return dir.remove()
}

// take locks a directory without waiting.
func take(path string) (Dir, error) {
	lock, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0) //nolint:gosec // an entry of the temporary directory
	if err != nil {
		return Dir{}, err
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return Dir{}, errors.Join(&fs.PathError{Op: "lock", Path: path, Err: err}, lock.Close())
	}
	if _, err := os.Lstat(path); err != nil { //nolint:gosec // the same path; the previous holder of the lock may have removed it
		return Dir{}, errors.Join(err, lock.Close())
	}
	return Dir{Path: path, lock: lock}, nil
}

// isTaken reports whether take has failed because somebody else has the directory, or has removed it.
func isTaken(err error) bool {
	return errors.Is(err, unix.EWOULDBLOCK) || errors.Is(err, fs.ErrNotExist)
}
