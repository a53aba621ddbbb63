package hostfile

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// List returns the names and types of the entries of a directory, sorted by name.
func (h *FS) List(ctx context.Context, path string) ([]fs.DirEntry, error) {
	return bounded(ctx, h, "read", path+"/", func() (entries []fs.DirEntry, err error) {
		dir, err := h.walk(path)
		if err != nil {
			return nil, err
		}
		defer dir.close()
		err = h.use(dir, os.O_RDONLY|unix.O_DIRECTORY, func(open *os.File) (err error) {
			entries, err = open.ReadDir(-1)
			return err
		})
		slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
		return entries, err
	})
}

// Mkdir durably creates a directory for files that QEMU will open, unless it exists.
func (h *FS) Mkdir(ctx context.Context, path string) error {
	name := filepath.Base(path)
	return h.inDirectory(ctx, "create", Target{Path: path}, func(dir *node, _ unix.Statfs_t) error {
		var owner uint32
		create := func() error {
			if err := unix.Mkdirat(dir.fd(), name, 0o700); err != nil {
				return err
			}
			n, err := openNode(dir.fd(), name, unix.O_NOFOLLOW|unix.O_DIRECTORY)
			if err != nil {
				return err
			}
			defer n.close()
			owner, _ = n.Uid, unix.Chmod(n.name(), 0o711) //nolint:errcheck // not every file system has modes
			return nil
		}
		creator, err := try(h.users(dir), create)
		if err == nil && h.deniesQEMU(owner) {
			if err = as(creator, func() error { return unix.Unlinkat(dir.fd(), name, unix.AT_REMOVEDIR) }); err == nil {
				err = as(h.qemuUser(), create)
			}
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		return h.syncDirectory(dir)
	})
}

// CreateFile is like Create, but uses the final name, which must be unused. The result is writable.
func (h *FS) CreateFile(ctx context.Context, t Target, content []byte) (File, error) {
	f := File{Path: t.Path}
	return f, h.create(ctx, t, f, 0, content)
}

// SyncDirectory flushes the entries of a directory.
func (h *FS) SyncDirectory(ctx context.Context, path string) error {
	return h.inDirectory(ctx, "flush", Target{Path: path + "/"}, func(dir *node, _ unix.Statfs_t) error { return h.syncDirectory(dir) })
}

func (h *FS) syncDirectory(dir *node) error {
	if err := h.use(dir, os.O_RDONLY, (*os.File).Sync); !errors.Is(err, unix.EINVAL) { // not every file system can
		return err
	}
	return nil
}

// IsDirectory reports whether a resolved path, which must exist, is a directory.
func (h *FS) IsDirectory(ctx context.Context, path string) (bool, error) {
	return bounded(ctx, h, "read", path, func() (bool, error) {
		n, err := h.walk(path)
		if err != nil {
			return false, err
		}
		defer n.close()
		return n.is(unix.S_IFDIR), nil
	})
}
