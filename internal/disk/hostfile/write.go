package hostfile

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Write stores data in the temporary file of a target. It flushes the range and drops it from the page cache, so that
// Read returns what the storage has.
func (h *FS) Write(ctx context.Context, t Target, key string, offset int64, data []byte) error {
	return h.do(ctx, "write", t.Path, func() error {
		return h.withOpen(t.Part(key), os.O_WRONLY, func(f *os.File) error {
			_, err := f.WriteAt(data, offset)
			return errors.Join(err, f.Sync(), unix.Fadvise(int(f.Fd()), offset, int64(len(data)), unix.FADV_DONTNEED))
		})
	})
}
