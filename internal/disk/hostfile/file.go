package hostfile

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

var errReplaced = errors.New("it was replaced after the command was submitted; repeat the command")

// File is a regular file or block device, as it is stored in plans and job steps.
type File struct {
	Path      string `json:"path"`                // without symbolic links
	Inode     uint64 `json:"inode,omitempty"`     // 0 for the temporary file of a Target
	Device    uint64 `json:"device,omitempty"`    // the number of a block device
	Size      int64  `json:"size,omitempty"`      // bytes
	Allocated int64  `json:"allocated,omitempty"` // bytes
	Modified  int64  `json:"modified,omitempty"`  // Unix time in nanoseconds; 0 for a device
	// Untrusted confines the programs that open the file.
	Untrusted bool `json:"untrusted,omitempty"`
	// ByName means that programs open Path instead of Ref. Unless they are confined, only root may request that.
	ByName bool `json:"by_name,omitempty"`
	// Member, if set, restricts the file to a member of the archive at Path. Size is then that of the member.
	Member Member `json:"member,omitzero"`
}

// Member is the position of a file in an uncompressed archive, in bytes.
type Member struct {
	Name        string `json:"name"`
	Offset      int64  `json:"offset"`
	ArchiveSize int64  `json:"archive_size"`
}

// Window returns the member of the archive f that has size bytes at an offset.
func (f File) Window(name string, offset, size int64) File {
	f.Member = Member{Name: name, Offset: offset, ArchiveSize: f.Size}
	f.Size, f.Allocated = size, min(size, f.Allocated)
	return f
}

// IsMember reports whether f is the result of Window.
func (f File) IsMember() bool { return f.Member != Member{} }

// Name returns the path, or for a member of an archive "NAME in PATH".
func (f File) Name() string {
	if f.IsMember() {
		return f.Member.Name + " in " + f.Path
	}
	return f.Path
}

// content returns a reader for length bytes at an offset, which ends with the file or member.
func (f File) content(open io.ReaderAt, offset, length int64) io.Reader {
	if f.IsMember() {
		return io.NewSectionReader(io.NewSectionReader(open, f.Member.Offset, f.Size), offset, length)
	}
	return io.NewSectionReader(open, offset, length)
}

func (f File) temporary() bool { return f.Inode == 0 }

// Ref stands for the file in the arguments of FS.Run. It needs no escaping in any of QEMU's notations.
func (f File) Ref() string { return "/virtlvm-file/" + digest(f.Path) }

func digest(s string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(s))) }

// Stat resolves an absolute path to an existing file or block device.
func (h *FS) Stat(ctx context.Context, path string) (File, error) {
	path, err := h.Resolve(ctx, path)
	if err != nil {
		return File{}, err
	}
	return h.StatResolved(ctx, path)
}

// StatResolved is like Stat, but follows no symbolic link.
func (h *FS) StatResolved(ctx context.Context, path string) (File, error) {
	return bounded(ctx, h, "read", path, func() (File, error) {
		n, err := h.walk(path)
		if err != nil {
			return File{}, err
		}
		defer n.close()
		if !n.is(unix.S_IFREG) && !n.is(unix.S_IFBLK) {
			return File{}, errors.New("it is not a regular file or block device")
		}
		f := File{Path: path, Inode: n.Ino}
		err = h.use(n, os.O_RDONLY, func(open *os.File) (err error) {
			if n.is(unix.S_IFBLK) {
				f.Size, err = open.Seek(0, io.SeekEnd)
				f.Device, f.Allocated = n.Rdev, f.Size
				return err
			}
			err = unix.Fstat(n.fd(), &n.Stat_t) // opening has refreshed the attributes that NFS caches
			f.Size, f.Allocated, f.Modified = n.Size, n.Blocks*512, n.Mtim.Nano()
			return err
		})
		return f, err
	})
}

// Unchanged returns an error if a file was modified or replaced since Stat.
func (h *FS) Unchanged(ctx context.Context, f File) error {
	now, err := h.StatResolved(ctx, f.Path)
	if err == nil && (now.Inode != f.Inode || now.Size != cmp.Or(f.Member.ArchiveSize, f.Size) || now.Modified != f.Modified) {
		return describe("copy", f.Path, errors.New("it was modified after the command was submitted; stop the program that writes to it"))
	}
	return err
}

// OnlyRootWrites reports whether a file belongs to root, or the user of this process, and nobody else may write to it.
func (h *FS) OnlyRootWrites(ctx context.Context, f File) (bool, error) {
	return bounded(ctx, h, "read", f.Path, func() (bool, error) {
		n, err := h.open(f)
		if err != nil {
			return false, err
		}
		defer n.close()
		return (n.Uid == 0 || int(n.Uid) == os.Geteuid()) && n.Mode&0o022 == 0, nil
	})
}

func (h *FS) open(f File) (*node, error) {
	n, err := h.walk(f.Path)
	if err != nil {
		return nil, err
	}
	sameKind := f.Device == 0 && n.is(unix.S_IFREG) || n.is(unix.S_IFBLK) && n.Rdev == f.Device
	// A second link to a temporary file could be a file from elsewhere.
	if sameKind && (n.Ino == f.Inode || f.temporary() && n.Nlink <= 1) {
		return n, nil
	}
	n.close()
	return nil, errReplaced
}

func (h *FS) withOpen(f File, flags int, do func(*os.File) error) error {
	n, err := h.open(f)
	if err != nil {
		return err
	}
	defer n.close()
	return h.use(n, flags, do)
}

// Read returns up to length bytes, fewer at the end of the file.
func (h *FS) Read(ctx context.Context, f File, offset, length int64) ([]byte, error) {
	return bounded(ctx, h, "read", f.Path, func() (data []byte, err error) {
		if err := h.fault(f.Path, offset, length); err != nil {
			return nil, err
		}
		err = h.withOpen(f, os.O_RDONLY, func(open *os.File) (err error) {
			data, err = io.ReadAll(f.content(open, offset, length))
			return err
		})
		return data, err
	})
}

// Remove deletes a file, unless it is gone or another file has taken its name.
func (h *FS) Remove(ctx context.Context, f File) error {
	return h.do(ctx, "remove", f.Path, func() error {
		dir, err := h.walk(filepath.Dir(f.Path))
		if err != nil {
			return err
		}
		defer dir.close()
		return h.unlink(dir, f)
	})
}

func (h *FS) unlink(dir *node, f File) error {
	name := filepath.Base(f.Path)
	n, err := h.child(dir, name, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	n.close() // NFS would only rename a file that is still referenced
	if n.is(unix.S_IFREG) && (f.temporary() || n.Ino == f.Inode) {
		_, err = try(h.users(n, dir), func() error { return unix.Unlinkat(dir.fd(), name, 0) })
	}
	return err
}
