package hostfile

import (
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Use calls do with a file that is open for reading. It has no deadline, so it is meant for jobs.
func (h *FS) Use(ctx context.Context, f File, do func(*os.File) error) error {
	err := h.withOpen(f, os.O_RDONLY, do)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return describe("read", f.Path, err)
}

// Unshare replaces a file that has other hard links with a copy, so that it can be modified. temporary is an unused
// path in its directory. Like Use, it has no deadline.
func (h *FS) Unshare(ctx context.Context, f File, temporary string) error {
	return h.Use(ctx, f, func(from *os.File) error {
		var st unix.Stat_t
		if err := unix.Fstat(int(from.Fd()), &st); err != nil || st.Nlink < 2 {
			return err
		}
		duplicate, err := h.CreateFile(ctx, Target{Path: temporary, ForQEMU: true}, nil)
		if err != nil {
			return err
		}
		if err := h.withOpen(duplicate, os.O_WRONLY, func(to *os.File) error {
			_, err := io.Copy(to, from)
			return errors.Join(err, to.Sync())
		}); err != nil {
			return describe("write", temporary, err)
		}
		return h.Replace(ctx, temporary, f.Path)
	})
}
