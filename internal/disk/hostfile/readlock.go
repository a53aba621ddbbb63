package hostfile

import (
	"errors"
	"io"

	"golang.org/x/sys/unix"
)

// ExcludeWriters takes the locks with which qemu-img reads an image, until the file is closed. No QEMU can then open it for
// writing. It fails if one already has.
func (f *Handle) ExcludeWriters() error {
	// From QEMU's block/file-posix.c: a lock on one byte says that a process writes, and on another that it forbids writing.
	const writes, forbidsWriting = 101, 201
	return f.fs.do(f.ctx, "lock", f.path, func() error {
		forbid := unix.Flock_t{Type: unix.F_RDLCK, Whence: io.SeekStart, Start: forbidsWriting, Len: 1}
		if err := unix.FcntlFlock(f.file.Fd(), unix.F_OFD_SETLK, &forbid); err != nil {
			return err
		}
		writer := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: writes, Len: 1}
		if err := unix.FcntlFlock(f.file.Fd(), unix.F_OFD_GETLK, &writer); err != nil {
			return err
		}
		if writer.Type != unix.F_UNLCK {
			return errors.New("another program has opened it for writing; stop that program first")
		}
		return nil
	})
}
