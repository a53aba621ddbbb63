package hostfile

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const lockRetry = 200 * time.Millisecond

// Lock waits for a lock on an existing file, which NFS extends to other hosts. The lock ends with the process. Lock
// has no deadline, so it is meant for jobs.
func (h *FS) Lock(ctx context.Context, f File, exclusive bool) (unlock func(), err error) {
	flags, lock := os.O_RDONLY, unix.Flock_t{Type: unix.F_RDLCK}
	if exclusive {
		flags, lock.Type = os.O_RDWR, unix.F_WRLCK
	}
	for {
		err := h.withOpen(f, flags, func(open *os.File) error {
			if err := unix.FcntlFlock(open.Fd(), unix.F_OFD_SETLK, &lock); err != nil {
				return err
			}
			fd, err := unix.FcntlInt(open.Fd(), unix.F_DUPFD_CLOEXEC, 0)
			unlock = func() { _ = unix.Close(fd) }
			return err
		})
		if !errors.Is(err, unix.EAGAIN) {
			return unlock, describe("lock", f.Path, err)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(lockRetry):
		}
	}
}
