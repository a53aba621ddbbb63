package vgread

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/directio"
)

// ReadTimeout is short, because the caller then runs LVM, which outlasts the failover of a path. Both must end before a hook's deadline.
const ReadTimeout = 5 * time.Second

// Direct returns the ReadAt of a real host. root is the prefix of all paths.
func Direct(root string) ReadAt {
	return guarded(func(device string, offset, length int64) ([]byte, error) {
		return readDirect(filepath.Join(root, device), offset, length)
	})
}

// guarded gives reads a deadline. The reads of one device take turns, so that a device that hangs blocks only one thread.
func guarded(read func(device string, offset, length int64) ([]byte, error)) ReadAt {
	var turns sync.Map // a channel for each device, which is full during a read
	return func(ctx context.Context, device string, offset, length int64) ([]byte, error) {
		entry, _ := turns.LoadOrStore(device, make(chan struct{}, 1))
		turn := entry.(chan struct{})
		data, err := directio.Await(ctx, ReadTimeout, func(ctx context.Context) ([]byte, error) {
			select {
			case turn <- struct{}{}:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			defer func() { <-turn }()
			return read(device, offset, length)
		})
		if errors.Is(err, context.DeadlineExceeded) {
			message := fmt.Sprintf("cannot read %s: the storage does not respond; check the paths to it", device)
			return nil, api.WrapError(api.KindStuck, message, errors.Join(directio.ErrStalled, context.DeadlineExceeded))
		}
		return data, err
	}
}

func readDirect(path string, offset, length int64) (data []byte, _ error) {
	file, err := directio.Open(path, os.O_RDONLY|unix.O_NONBLOCK) // otherwise, a CD drive would close its tray
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	skip := offset % directio.Block
	err = directio.WithBuffer(int(skip+length), func(buffer []byte) error {
		count, err := file.ReadAt(buffer, offset-skip)
		if int64(count) < skip+length { // the device may end before the buffer does
			return fmt.Errorf("cannot read %d bytes at %d of %s: %w", length, offset, path, err)
		}
		data = bytes.Clone(buffer[skip:][:length])
		return nil
	})
	return data, err
}

// read returns exactly length bytes, or an error.
func (r *Reader) read(ctx context.Context, device string, offset, length int64) ([]byte, error) {
	data, err := r.ReadAt(ctx, device, offset, length)
	if err != nil {
		return nil, err
	}
	if int64(len(data)) < length {
		return nil, fmt.Errorf("cannot read %s: %w", device, io.ErrUnexpectedEOF)
	}
	return data[:length], nil
}

// isInterruption reports whether an error says nothing about the data, because a read hangs or ctx has ended.
func isInterruption(ctx context.Context, err error) bool {
	return err != nil && (ctx.Err() != nil || errors.Is(err, directio.ErrStalled))
}
