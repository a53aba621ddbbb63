package hostfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// maxWritten is the number of files that Wrote remembers.
const maxWritten = 10000

// writtenPath names a file by its inode, length and time of modification, so that a rename keeps its entry and a change voids it.
func (h *FS) writtenPath(inode uint64, size, modified int64) string {
	return filepath.Join(h.Receipts, "written", fmt.Sprintf("%d-%d-%d", inode, size, modified))
}

// Wrote reports whether a result of Stat is a file that Commit has named on this host, and that has not changed since.
func (h *FS) Wrote(f File) (bool, error) {
	_, err := os.Lstat(h.writtenPath(f.Inode, f.Size, f.Modified))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// noteWritten records a complete, flushed file for Wrote.
func (h *FS) noteWritten(n *node) error {
	var st unix.Stat_t
	if err := unix.Fstat(n.fd(), &st); err != nil {
		return err
	}
	entry := h.writtenPath(st.Ino, st.Size, st.Mtim.Nano())
	if err := os.MkdirAll(filepath.Dir(entry), 0o700); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(entry))
	if err != nil {
		return err
	}
	defer dir.Close()

	all, err := dir.Readdir(0)
	if err != nil {
		return err
	}
	slices.SortFunc(all, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, old := range all[min(len(all), maxWritten-1):] {
		_ = os.Remove(filepath.Join(dir.Name(), old.Name())) // another command may have done it
	}
	if err := os.Symlink("1", entry); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return dir.Sync()
}
