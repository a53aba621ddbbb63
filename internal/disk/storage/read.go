package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/directio"
)

const (
	maxHeader   = 2 << 20 // the largest qcow2 cluster
	readTimeout = 15 * time.Second
)

// ReadHeader reads the header of the image in a file or on an active device.
func ReadHeader(ctx context.Context, path, format string) (Header, error) {
	return readHeaderIn(ctx, path, Range{Length: maxHeader}, format)
}

// readHeaderIn reads the header of an image that starts in the given area of a device.
func readHeaderIn(ctx context.Context, path string, area Range, format string) (h Header, err error) {
	for _, length := range []int64{directio.Block, maxHeader} { // one block nearly always suffices
		var b []byte
		if b, err = Read(ctx, path, Range{area.Offset, min(length, area.Length)}); err != nil {
			break
		}
		if h, err = ParseHeader(b, format); !errors.Is(err, errShort) {
			break
		}
	}
	return h, err
}

// Read reads a range that starts on a sector boundary with direct I/O, and gives up on storage that does not respond.
func Read(ctx context.Context, path string, r Range) ([]byte, error) {
	data, err := directio.Await(ctx, readTimeout, func(context.Context) ([]byte, error) {
		data, err := readDirect(path, r)
		var st unix.Stat_t
		if errors.Is(err, fs.ErrPermission) && unix.Stat(path, &st) == nil {
			// NFS with root_squash: read as the owner, as libvirt does. The thread ends with this goroutine.
			runtime.LockOSThread()
			if unix.Setfsuid(int(st.Uid)) == nil {
				return readDirect(path, r)
			}
		}
		return data, err
	})
	if errors.Is(err, directio.ErrStalled) {
		err = fmt.Errorf("cannot read %s: %w", path, err)
	}
	return data, err
}

func readDirect(path string, r Range) (data []byte, _ error) {
	f, err := directio.Open(path, os.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	err = directio.WithBuffer(int(r.Length), func(buffer []byte) error {
		n, err := f.ReadAt(buffer, r.Offset)
		// After a short read at the end of a file, the unaligned follow-up read may fail with EINVAL.
		if err != nil && !errors.Is(err, io.EOF) && (n == 0 || !errors.Is(err, unix.EINVAL)) {
			return err
		}
		data = bytes.Clone(buffer[:min(int64(n), r.Length)])
		return nil
	})
	return data, err
}
