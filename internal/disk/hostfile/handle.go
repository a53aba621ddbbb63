package hostfile

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/wait"
)

// Chunk is the most that a Handle transfers in one call, in bytes.
const Chunk = 4 << 20

// Handle is an open file. The timeout applies to each transfer, so a file of any size takes as long as it makes progress.
// After an error, an abandoned call may still use the caller's buffer.
type Handle struct {
	fs     *FS
	ctx    context.Context //nolint:containedctx // for the methods of package io
	path   string
	file   *os.File
	end    int64 // of what Write has appended
	direct bool
}

// Open opens a file until ctx ends. The temporary file of a Target is writable.
func (h *FS) Open(ctx context.Context, f File) (*Handle, error) {
	if f.temporary() {
		return h.openHandle(ctx, f, os.O_RDWR)
	}
	return h.openHandle(ctx, f, os.O_RDONLY)
}

func (h *FS) openHandle(ctx context.Context, f File, flags int) (*Handle, error) {
	return bounded(ctx, h, "open", f.Path, func() (*Handle, error) {
		n, err := h.open(f)
		if err != nil {
			return nil, err
		}
		defer n.close()
		open := &Handle{fs: h, ctx: ctx, path: f.Path}
		_, err = try(h.users(n), func() (err error) {
			open.file, err = os.OpenFile(n.name(), flags, 0)
			return err
		})
		return open, err
	})
}

// Use calls do with an open file.
func (h *FS) Use(ctx context.Context, f File, do func(*Handle) error) error {
	open, err := h.Open(ctx, f)
	if err == nil {
		defer open.Close()
		err = do(open)
	}
	return cmp.Or(ctx.Err(), err)
}

// Close reports no error, so a writer calls Sync first. It waits only briefly for a file system that does not respond.
func (f *Handle) Close() {
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		defer f.file.Close()
	}()
	select {
	case <-closed:
	case <-time.After(2 * time.Second):
	}
}

// transfer passes data to do in parts, until one is short.
func (f *Handle) transfer(verb string, data []byte, do func(part []byte, done int64) (int, error)) (done int, _ error) {
	for part := range slices.Chunk(data, Chunk) {
		at := int64(done)
		n, err := bounded(f.ctx, f.fs, verb, f.path, func() (int, error) { return do(part, at) })
		if f.fs.throttle(f.ctx, n); n < len(part) || err != nil {
			return done + n, cmp.Or(f.ctx.Err(), err, io.EOF)
		}
		done += n
	}
	return done, nil
}

// throttle waits until n further bytes are within the bandwidth. A pause earns credit for at most a second.
func (h *FS) throttle(ctx context.Context, n int) {
	if h.Bandwidth <= 0 {
		return
	}
	h.mu.Lock()
	owed := max(time.Until(cmp.Or(h.paid, time.Now())), -time.Second) + time.Duration(int64(n)*int64(time.Second)/h.Bandwidth)
	h.paid = time.Now().Add(owed)
	h.mu.Unlock()
	wait.Sleep(ctx, owed)
}

// Buffer returns aligned memory for large transfers. It asks for huge pages, with which they take fewer requests.
func Buffer(size int) []byte {
	const hugePage = 2 << 20
	size = (size + hugePage - 1) / hugePage * hugePage
	memory := make([]byte, size+hugePage)
	memory = memory[hugePage-uintptr(unsafe.Pointer(&memory[0]))%hugePage:][:size:size] //nolint:gosec // only the address is used
	_ = unix.Madvise(memory, unix.MADV_HUGEPAGE)                                        //nolint:errcheck // it is a hint
	return memory
}

// Direct makes reads bypass the page cache, until one is not aligned. See Buffer.
func (f *Handle) Direct() {
	_, err := unix.FcntlInt(f.file.Fd(), unix.F_SETFL, unix.O_DIRECT)
	f.direct = err == nil
}

// ReadAt implements io.ReaderAt.
func (f *Handle) ReadAt(data []byte, offset int64) (int, error) {
	return f.transfer("read", data, func(part []byte, done int64) (int, error) {
		if err := f.fs.fault(f.path, offset+done, int64(len(part))); err != nil {
			return 0, err
		}
		n, err := f.file.ReadAt(part, offset+done)
		if errors.Is(err, unix.EINVAL) && f.direct { // it was not aligned
			_, _ = unix.FcntlInt(f.file.Fd(), unix.F_SETFL, 0) //nolint:errcheck // the repetition reports a failure
			n, err = f.file.ReadAt(part, offset+done)
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return n, err
	})
}

// WriteAt implements io.WriterAt.
func (f *Handle) WriteAt(data []byte, offset int64) (int, error) {
	return f.transfer("write", data, func(part []byte, done int64) (int, error) { return f.file.WriteAt(part, offset+done) })
}

// Write appends to a new file. It stays only a little ahead of the storage, so that a slow server neither fills the host's
// memory with dirty pages nor makes the final Sync long.
func (f *Handle) Write(data []byte) (int, error) {
	const ahead = 16 * Chunk
	return f.transfer("write", data, func(part []byte, _ int64) (int, error) {
		fd, at, length := int(f.file.Fd()), f.end, int64(len(part))
		n, err := f.file.WriteAt(part, at)
		if f.end += length; err == nil {
			_ = unix.SyncFileRange(fd, at, length, unix.SYNC_FILE_RANGE_WRITE) //nolint:errcheck // a later wait reports the error
		}
		if err == nil && at >= ahead {
			err = unix.SyncFileRange(fd, at-ahead, length, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
			_ = unix.Fadvise(fd, 0, at-ahead+length, unix.FADV_DONTNEED) //nolint:errcheck // on NFS, a page is clean only after its commit
		}
		if err == nil && at/(4*ahead) != f.end/(4*ahead) {
			err = f.file.Sync()
		}
		return n, err
	})
}

// Sync flushes the file, unless its file system is read-only.
func (f *Handle) Sync() error {
	return f.fs.do(f.ctx, "write", f.path, func() error {
		if err := f.file.Sync(); f.end > 0 || !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EROFS) {
			return err
		}
		return nil
	})
}

// Advise gives the page cache a hint.
func (f *Handle) Advise(advice int) {
	_ = f.fs.do(f.ctx, "read", f.path, func() error { return unix.Fadvise(int(f.file.Fd()), 0, 0, advice) }) //nolint:errcheck // it is a hint
}

// Unshare replaces a file that has other hard links with a copy, so that it can be modified. temporary is an unused
// path in its directory.
func (h *FS) Unshare(ctx context.Context, f File, temporary string) error {
	return h.Use(ctx, f, func(from *Handle) error {
		var st unix.Stat_t
		if err := h.do(ctx, "read", f.Path, func() error { return unix.Fstat(int(from.file.Fd()), &st) }); err != nil || st.Nlink < 2 {
			return err
		}
		duplicate, err := h.CreateFile(ctx, Target{Path: temporary, ForQEMU: true}, nil)
		if err != nil {
			return err
		}
		if err := h.Use(ctx, duplicate, func(to *Handle) error {
			if _, err := io.CopyBuffer(to, io.NewSectionReader(from, 0, st.Size), make([]byte, Chunk)); err != nil {
				return err
			}
			return to.Sync()
		}); err != nil {
			return err
		}
		return h.Replace(ctx, temporary, f.Path)
	})
}
