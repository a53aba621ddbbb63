package record

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/directio"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/san/lvm"
)

const ioTimeout = 30 * time.Second

// device is an active volume, opened for direct, synchronous I/O at block boundaries.
type device struct{ file *os.File }

// withDevice calls use with a deadline. A call that has timed out keeps the device open and flocked until its I/O
// ends, so that neither another host nor a later call can overtake its write.
func withDevice[T any](ctx context.Context, path string, use func(device) (T, error)) (T, error) {
	if err := injectedFault(ctx, "record device"); err != nil {
		var none T
		return none, err
	}
	value, err := directio.Await(context.WithoutCancel(ctx), ioTimeout, func(ctx context.Context) (value T, _ error) {
		f, err := directio.Open(path, os.O_RDWR|unix.O_DSYNC)
		if err != nil {
			return value, err
		}
		if err = errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_EX), ctx.Err()); err == nil {
			value, err = use(device{f})
		}
		return value, errors.Join(err, f.Close())
	})
	if errors.Is(err, directio.ErrStalled) {
		err = api.NewError(api.KindUnknown, directio.ErrStalled.Error())
	}
	return value, err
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
	if err := directio.WithBuffer(size, transfer); err != nil {
		return 0, err
	}
	return size, nil
}

type readerFunc func(p []byte, offset int64) (int, error)

func (f readerFunc) ReadAt(p []byte, offset int64) (int, error) { return f(p, offset) }

// segmentReader reads a volume from its physical volumes.
func segmentReader(ctx context.Context, root string, segments []lvm.Extent) readerFunc {
	return func(p []byte, offset int64) (n int, err error) {
		if err := injectedFault(ctx, "record read"); err != nil {
			return 0, err
		}
		b, err := storage.ReadSegments(ctx, root, segments, storage.Range{Offset: offset, Length: int64(len(p))})
		if n = copy(p, b); n < len(p) {
			return n, cmp.Or(err, io.ErrUnexpectedEOF)
		}
		return n, nil
	}
}
