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
)

const (
	maxHeader   = 2 << 20 // the largest qcow2 cluster
	blockSize   = 4096
	readTimeout = 15 * time.Second
)

// ReadHeader reads the header of the image in a file or on an active device.
func ReadHeader(ctx context.Context, path, format string) (Header, error) {
	return readHeaderIn(ctx, path, Range{Length: maxHeader}, format)
}

// readHeaderIn reads the header of an image that starts in the given area of a device.
func readHeaderIn(ctx context.Context, path string, area Range, format string) (h Header, err error) {
	for _, length := range []int64{blockSize, maxHeader} { // one block nearly always suffices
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

// Read reads a range that starts on a sector boundary. It bypasses the page cache, which does not see the writes
// of other hosts, and gives up on storage that does not respond.
func Read(ctx context.Context, path string, r Range) ([]byte, error) {
	type result struct {
		data []byte
		err  error
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	done := make(chan result, 1)
	go func() {
		data, err := readDirect(path, r)
		var st unix.Stat_t
		if errors.Is(err, fs.ErrPermission) && unix.Stat(path, &st) == nil {
			// NFS with root_squash: read as the owner, as libvirt does. The thread ends with this goroutine.
			runtime.LockOSThread()
			if unix.Setfsuid(int(st.Uid)) == nil {
				data, err = readDirect(path, r)
			}
		}
		done <- result{data, err}
	}()
	select {
	case res := <-done:
		return res.data, res.err
	case <-ctx.Done():
		return nil, fmt.Errorf("cannot read %s: the storage does not respond: %w", path, ctx.Err())
	}
}

func readDirect(path string, r Range) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) { // the file system has no direct I/O
		f, err = os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	aligned, err := unix.Mmap(-1, 0, int(r.Length+blockSize-1)&^(blockSize-1), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, fmt.Errorf("cannot allocate a buffer to read %s: %w", path, err)
	}
	defer func() { _ = unix.Munmap(aligned) }()
	n, err := f.ReadAt(aligned, r.Offset)
	// After a short read at the end of a file, the unaligned follow-up read may fail with EINVAL.
	if err != nil && !errors.Is(err, io.EOF) && (n == 0 || !errors.Is(err, unix.EINVAL)) {
		return nil, err
	}
	return bytes.Clone(aligned[:min(int64(n), r.Length)]), nil
}
