package hostfile

import (
	"context"
	"errors"
	"os"
	"time"

	"virtlvm/internal/base/wait"

	"golang.org/x/sys/unix"
)

const lockRetry = 200 * time.Millisecond

// Lock waits for a lock on an existing file, which NFS extends to other hosts. The lock ends with the process. The wait
// for another holder has no deadline, so it is meant for jobs.
func (h *FS) Lock(ctx context.Context, f File, exclusive bool) (unlock func(), err error) {
	flags, lock := os.O_RDONLY, unix.Flock_t{Type: unix.F_RDLCK}
	if exclusive {
		flags, lock.Type = os.O_RDWR, unix.F_WRLCK
	}
	open, err := h.openHandle(ctx, f, flags)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			open.Close()
		}
	}()
	for {
		err := h.do(ctx, "lock", f.Path, func() error { return unix.FcntlFlock(open.file.Fd(), unix.F_OFD_SETLK, &lock) })
		if !conflicts(err) {
			return open.Close, err
		}
		if !wait.Sleep(ctx, lockRetry) {
			return nil, ctx.Err()
		}
	}
}

// conflicts reports whether fcntl has found another holder. POSIX allows both errors, and Linux returns EACCES on SMB.
func conflicts(err error) bool { return errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) }
