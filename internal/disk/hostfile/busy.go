package hostfile

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// qemuWriteLock is the byte that QEMU locks while it may write to an image; see its block/file-posix.c.
const qemuWriteLock = 101

// Idle returns an error if QEMU has a file open for writing, on any client of a share, or if a device is mounted or
// otherwise claimed.
func (h *FS) Idle(ctx context.Context, f File) error {
	return h.do(ctx, "read", f.Path, func() error {
		flags := os.O_RDONLY
		if f.Device != 0 {
			flags |= os.O_EXCL
		}
		err := h.withOpen(f, flags, func(open *os.File) error {
			lock := unix.Flock_t{Type: unix.F_WRLCK, Start: qemuWriteLock, Len: 1}
			if unix.FcntlFlock(open.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK {
				return api.NewError(api.KindInUse, f.Path+" is in use by a guest or another program; stop it, "+
					"or move the disk of a running guest with 'virtlvm guest move GUEST --to-vg VG'")
			}
			return nil
		})
		if errors.Is(err, unix.EBUSY) {
			return api.NewError(api.KindInUse, f.Path+" is in use: it is mounted or part of another device; see 'lsblk'")
		}
		return err
	})
}
