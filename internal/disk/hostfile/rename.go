package hostfile

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Suffix returns the first of the suffixes with which a file's name exists and refers to that file.
func (h *FS) Suffix(ctx context.Context, f File, suffixes ...string) (suffix string, found bool, err error) {
	for _, suffix := range suffixes {
		found, err := bounded(ctx, h, "access", f.Path+suffix, func() (bool, error) {
			n, err := h.open(File{Path: f.Path + suffix, Inode: f.Inode})
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errReplaced) {
				return false, nil
			}
			if err == nil {
				n.close()
			}
			return err == nil, err
		})
		if found || err != nil {
			return suffix, found, err
		}
	}
	return "", false, nil
}

// Rename durably gives a file another name in its directory, unless that name is in use.
func (h *FS) Rename(ctx context.Context, from, to string) error {
	return h.rename(ctx, from, to, false)
}

// Replace is like Rename, but atomically replaces an existing file.
func (h *FS) Replace(ctx context.Context, from, to string) error {
	return h.rename(ctx, from, to, true)
}

func (h *FS) rename(ctx context.Context, from, to string, replace bool) error {
	return h.inDirectory(ctx, "rename", Target{Path: from}, func(dir *node, _ unix.Statfs_t) error {
		n, err := h.child(dir, filepath.Base(from), 0)
		if err != nil {
			return err
		}
		defer n.close()
		if _, err := h.inode(dir, to); !replace && !errors.Is(err, fs.ErrNotExist) { // NFS lacks RENAME_NOREPLACE
			return cmp.Or(err, errors.New(to+" already exists"))
		}
		if _, err := try(h.users(n, dir), func() error {
			return unix.Renameat(dir.fd(), filepath.Base(from), dir.fd(), filepath.Base(to))
		}); err != nil {
			return err
		}
		return h.syncDirectory(dir)
	})
}

// Committed reports whether the final name of a target refers to the file of the command with the given key.
func (h *FS) Committed(ctx context.Context, t Target, key string) (bool, error) {
	inode := h.receipt(t.Part(key))
	if inode == 0 {
		return false, nil
	}
	_, found, err := h.Suffix(ctx, File{Path: t.Path, Inode: inode}, "")
	return found, err
}

// MarkUsed durably records on this host that a guest may start to write to the target.
func (h *FS) MarkUsed(t Target, key string) error {
	if h.MarkedUsed(t, key) {
		return nil
	}
	return h.writeReceipt(t.Part(key+".used"), 1)
}

// MarkedUsed reports whether MarkUsed was called.
func (h *FS) MarkedUsed(t Target, key string) bool { return h.receipt(t.Part(key+".used")) != 0 }

// Unlocked returns an error if a process has a lock on a file, as QEMU has on each open image. NFS shows the locks
// of other hosts too. A file system without locks passes.
func (h *FS) Unlocked(ctx context.Context, f File) error {
	return h.do(ctx, "use", f.Path, func() error {
		return h.withOpen(f, os.O_RDONLY, func(open *os.File) error {
			lock := unix.Flock_t{Type: unix.F_WRLCK}
			if unix.FcntlFlock(open.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK {
				return errors.New("a guest or another program has it open; stop that program and repeat the command")
			}
			return nil
		})
	})
}
