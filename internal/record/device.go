package record

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/lvm"
	"virtlvm/internal/storage"
)

const ioTimeout = 30 * time.Second

// device is an active volume, opened for direct, synchronous I/O at block boundaries.
type device struct{ file *os.File }

// withDevice calls use with a deadline. A call that has timed out keeps the device open and flocked until its I/O
// ends, so that neither another host nor a later call can overtake its write.
func withDevice[T any](ctx context.Context, path string, use func(device) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ioTimeout)
	defer cancel()
	var result, none T
	done := make(chan error, 1)
	go func() {
		f, err := os.OpenFile(path, os.O_RDWR|unix.O_DSYNC|unix.O_DIRECT, 0)
		if errors.Is(err, unix.EINVAL) { // no direct I/O
			f, err = os.OpenFile(path, os.O_RDWR|unix.O_DSYNC, 0)
		}
		if err != nil {
			done <- err
			return
		}
		if err = errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_EX), ctx.Err()); err == nil {
			result, err = use(device{f})
		}
		done <- errors.Join(err, f.Close())
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, api.NewError(api.KindUnknown, "the storage does not respond")
	}
}

func (d device) ReadAt(p []byte, offset int64) (int, error) {
	return aligned(len(p), func(b []byte) error {
		_, err := d.file.ReadAt(b, offset)
		copy(p, b)
		return err
	})
}

// WriteAt pads the last block with zeros.
func (d device) WriteAt(p []byte, offset int64) (int, error) {
	return aligned(len(p), func(b []byte) error {
		copy(b, p)
		_, err := d.file.WriteAt(b, offset)
		return err
	})
}

// aligned calls transfer with a buffer of whole blocks that is suitable for direct I/O.
func aligned(size int, transfer func([]byte) error) (int, error) {
	if size == 0 {
		return 0, nil
	}
	b, err := unix.Mmap(-1, 0, int(roundUp(int64(size), block)), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return 0, fmt.Errorf("cannot allocate a buffer: %w", err)
	}
	if err := errors.Join(transfer(b), unix.Munmap(b)); err != nil {
		return 0, err
	}
	return size, nil
}

type readerFunc func(p []byte, offset int64) (int, error)

func (f readerFunc) ReadAt(p []byte, offset int64) (int, error) { return f(p, offset) }

// segmentReader reads a volume from its physical volumes.
func segmentReader(ctx context.Context, root string, segments []lvm.Extent) readerFunc {
	return func(p []byte, offset int64) (n int, err error) {
		b, err := storage.ReadSegments(ctx, root, segments, storage.Range{Offset: offset, Length: int64(len(p))})
		if n = copy(p, b); n < len(p) {
			return n, cmp.Or(err, io.ErrUnexpectedEOF)
		}
		return n, nil
	}
}
