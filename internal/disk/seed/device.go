package seed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"virtlvm/internal/base/directio"
)

// Write stores a seed on a volume, and zeroes the rest of it.
func Write(ctx context.Context, device string, c Content) error {
	image, err := c.Image()
	if err != nil {
		return fmt.Errorf("cannot create the cloud-init seed: %w", err)
	}
	return rewrite(ctx, device, func(f *os.File, offset int64, chunk []byte) (bool, error) {
		if clear(chunk); offset == 0 {
			copy(chunk, image)
		}
		_, err := f.WriteAt(chunk, offset)
		return false, err
	})
}

// Reidentify gives the seed on a volume, which may be raw or qcow2, another identity. It reports whether it has found one.
func Reidentify(ctx context.Context, device string, i Identity) (found bool, err error) {
	const searched = 16 * Size
	err = rewrite(ctx, device, func(f *os.File, offset int64, chunk []byte) (bool, error) {
		if _, err := f.ReadAt(chunk, offset); err != nil || !reidentify(chunk, i) {
			return offset >= searched, err
		}
		_, err := f.WriteAt(chunk, offset)
		found = true
		return true, err
	})
	if err != nil {
		return false, err
	}
	return found, nil
}

// rewrite calls visit with a buffer for each part of a device until it is done, and then flushes the device.
func rewrite(ctx context.Context, device string, visit func(f *os.File, offset int64, chunk []byte) (done bool, err error)) error {
	_, err := directio.Await(ctx, time.Minute, func(ctx context.Context) (done bool, _ error) {
		f, err := directio.Open(device, os.O_RDWR)
		if err != nil {
			return false, err
		}
		size, err := f.Seek(0, io.SeekEnd)
		err = errors.Join(err, directio.WithBuffer(Size, func(b []byte) (err error) {
			for offset := int64(0); offset < size && !done && err == nil; offset += Size {
				done, err = visit(f, offset, b[:min(Size, size-offset)])
				err = errors.Join(err, ctx.Err())
			}
			return err
		}))
		return done, errors.Join(err, f.Sync(), f.Close())
	})
	if err != nil {
		return fmt.Errorf("cannot write the cloud-init seed %s: %w", device, err)
	}
	return nil
}
