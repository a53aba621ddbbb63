package hostfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// Target is a file that a command creates. It is written under a temporary name, and never replaces another file.
type Target struct {
	Path string `json:"path"` // without symbolic links
	// FSType is the magic number of the file system, which reveals that a share was unmounted. It is 0 in the plans
	// of releases that wrote no receipts.
	FSType int64 `json:"fs_type,omitempty"`
	// ForQEMU means that a guest will open the file by its name.
	ForQEMU bool `json:"for_qemu,omitempty"`
}

// OnNFS reports whether the file is on an NFS share.
func (t Target) OnNFS() bool { return t.FSType == unix.NFS_SUPER_MAGIC }

// Part returns the temporary file of the command with the given key.
func (t Target) Part(key string) File {
	dir, name := filepath.Split(t.Path)
	suffix := "." + key + ".part"
	if len(name+suffix) > unix.NAME_MAX {
		name = digest(name)
	}
	return File{Path: dir + name + suffix}
}

// inDirectory calls do with the directory of a target.
func (h *FS) inDirectory(ctx context.Context, verb string, t Target, do func(*node, unix.Statfs_t) error) error {
	return h.do(ctx, verb, t.Path, func() error {
		dir, err := h.walk(filepath.Dir(t.Path))
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("directory %s does not exist", filepath.Dir(t.Path))
		}
		if err != nil {
			return err
		}
		defer dir.close()
		var st unix.Statfs_t
		switch err := unix.Fstatfs(dir.fd(), &st); {
		case err != nil:
			return err
		case !dir.is(unix.S_IFDIR):
			return unix.ENOTDIR
		case t.FSType != 0 && t.FSType != st.Type:
			return errors.New("its file system is no longer mounted")
		}
		return do(dir, st)
	})
}

// Plan checks that a resolved path is unused, and that its directory is writable and has need bytes free.
func (h *FS) Plan(ctx context.Context, path string, need int64, forQEMU bool) (Target, error) {
	t := Target{Path: path, ForQEMU: forQEMU}
	err := h.inDirectory(ctx, "create", t, func(dir *node, st unix.Statfs_t) error {
		t.FSType = st.Type
		if _, err := h.inode(dir, path); err == nil {
			return api.NewError(api.KindInUse, path+" already exists; remove it or specify another destination")
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if free := int64(st.Bavail) * st.Bsize; st.Blocks > 0 && need > free { //nolint:gosec // below 8 EiB
			return fmt.Errorf("%w in %s: %s required, %s free", ErrNoSpace, filepath.Dir(path), api.FormatSize(need), api.FormatSize(free))
		}
		_, err := try(h.users(dir), func() error { return unix.Faccessat(dir.fd(), ".", unix.W_OK, unix.AT_EACCESS) })
		return err
	})
	if err != nil {
		return Target{}, err
	}
	if forQEMU {
		if err := h.checkQEMUEnters(ctx, filepath.Dir(path)); err != nil {
			return Target{}, err
		}
	}
	return t, nil
}

func (h *FS) inode(dir *node, path string) (uint64, error) {
	n, err := h.child(dir, filepath.Base(path), 0)
	if err != nil {
		return 0, err
	}
	n.close()
	return n.Ino, nil
}

// Create creates the temporary file with mode 0600. It starts with header, and is sparse from there up to size.
func (h *FS) Create(ctx context.Context, t Target, key string, size int64, header []byte) error {
	return h.create(ctx, t, t.Part(key), size, header)
}

// deniesQEMU reports whether the owner of a new file shows that root is squashed, so that libvirt cannot give the
// file to QEMU.
func (h *FS) deniesQEMU(owner uint32) bool {
	qemu := h.qemuUser()
	return qemu != nil && owner != qemu.Uid && int(owner) != os.Geteuid()
}

func (h *FS) create(ctx context.Context, t Target, part File, size int64, header []byte) error {
	return h.inDirectory(ctx, "create", t, func(dir *node, _ unix.Statfs_t) error {
		var st unix.Stat_t
		create := func() error {
			f, err := os.OpenFile(dir.name()+"/"+filepath.Base(part.Path), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return err
			}
			_, err = f.Write(header)
			return errors.Join(err, f.Truncate(max(size, int64(len(header)))), unix.Fstat(int(f.Fd()), &st), f.Close())
		}
		_, err := try(h.users(dir), create)
		if err != nil || !t.ForQEMU || !h.deniesQEMU(st.Uid) {
			return err
		}
		if err := h.unlink(dir, part); err != nil {
			return err
		}
		return as(h.qemuUser(), create)
	})
}

// Commit flushes the temporary file and gives it its final name. It can be repeated after a crash.
func (h *FS) Commit(ctx context.Context, t Target, key string) error {
	part := t.Part(key)
	return h.inDirectory(ctx, "complete", t, func(dir *node, _ unix.Statfs_t) error {
		if !h.committed(dir, t, part) {
			if err := h.publish(dir, t, part); err != nil {
				return err
			}
		}
		if err := h.unlink(dir, part); err != nil {
			return err
		}
		return h.syncDirectory(dir)
	})
}

func (h *FS) committed(dir *node, t Target, part File) bool {
	final, err := h.inode(dir, t.Path)
	if err != nil {
		return false
	}
	temporary, err := h.inode(dir, part.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return t.FSType == 0 || h.receipt(part) == final
	}
	return temporary == final
}

func (h *FS) publish(dir *node, t Target, part File) error {
	n, err := h.open(part)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New("the destination was removed")
	}
	if err != nil {
		return err
	}
	defer n.close()
	if err := errors.Join(h.use(n, os.O_RDONLY, (*os.File).Sync), h.writeReceipt(part, n.Ino), h.noteWritten(n)); err != nil {
		return err
	}
	link := os.Link
	if h.Link != nil {
		link = h.Link
	}
	from, to := filepath.Base(part.Path), filepath.Base(t.Path)
	_, err = try(h.users(n, dir), func() error {
		// NFS lacks RENAME_NOREPLACE; vfat and exFAT lack hard links.
		err := link(dir.name()+"/"+from, dir.name()+"/"+to)
		if errors.Is(err, unix.EPERM) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EMLINK) {
			if err := unix.Renameat2(dir.fd(), from, dir.fd(), to, unix.RENAME_NOREPLACE); !errors.Is(err, unix.EINVAL) {
				return err
			}
		}
		return err
	})
	switch {
	case err == nil || h.committed(dir, t, part): // NFS can report an error for a retransmitted request
		return nil
	case errors.Is(err, fs.ErrExist):
		return errors.New("another file with that name was created during the copy")
	}
	return err
}

// Discard removes the temporary file, and the final one if this command has committed it.
func (h *FS) Discard(ctx context.Context, t Target, key string) error {
	part := t.Part(key)
	return h.inDirectory(ctx, "remove", t, func(dir *node, _ unix.Statfs_t) error {
		if inode := h.receipt(part); inode != 0 {
			if err := h.unlink(dir, File{Path: t.Path, Inode: inode}); err != nil {
				return err
			}
			if err := os.Remove(h.receiptPath(part)); err != nil {
				return err
			}
		}
		return h.unlink(dir, part)
	})
}

// Protected returns an error if a user other than root and QEMU's can replace an entry in a directory from top down
// to dir. libvirt opens files by name, so such a user could redirect it.
func (h *FS) Protected(ctx context.Context, top, dir string) error {
	return h.do(ctx, "write to", dir+"/", func() error {
		qemu := h.qemuUser()
		for at := dir; ; at = filepath.Dir(at) {
			n, err := h.walk(at)
			if err != nil {
				return err
			}
			n.close()
			trusted := n.Uid == 0 || int(n.Uid) == os.Geteuid() || qemu != nil && n.Uid == qemu.Uid
			if !trusted || n.Mode&0o022 != 0 && n.Mode&unix.S_ISVTX == 0 {
				return fmt.Errorf("%s is writable by other users, who could redirect the file; restrict it, or run the command as root", at)
			}
			if at == top || at == "/" {
				return nil
			}
		}
	})
}

// ErrNoSpace is the cause of an error of Plan if the file would not fit.
var ErrNoSpace = errors.New("not enough free space")

// IsFull reports whether an error is due to a lack of space or quota.
func IsFull(err error) bool {
	return errors.Is(err, ErrNoSpace) || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
}
