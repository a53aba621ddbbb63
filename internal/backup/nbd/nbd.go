// Package nbd accesses QEMU's exports through libnbd. The library is loaded at its first use, so that the daemon, which
// guards the locks, depends neither on it nor on its TLS and XML libraries.
package nbd

// #cgo LDFLAGS: -ldl
// #include "libnbd.h"
import "C"

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/duplex"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/disk/storage"
)

// Export is a disk on a Unix socket.
type Export struct {
	Socket, Name string
	// Bitmap selects the dirty bitmap that Extents reports, instead of the data.
	Bitmap string
	// Allocated selects the blocks that are allocated in an image without a backing image, including zeros.
	Allocated bool
}

const dataContext = "base:allocation"

// context returns NBD's name for what Extents reports.
func (e Export) context() string {
	switch {
	case e.Bitmap != "":
		return "qemu:dirty-bitmap:" + e.Bitmap
	case e.Allocated:
		return "qemu:allocation-depth"
	}
	return dataContext
}

// Conn is a connection for one goroutine. After an error, it can only be closed.
type Conn struct {
	Size int64 // of the disk, in bytes

	export  Export
	handle  unsafe.Pointer
	release func()
	entries []uint32
	failed  error
}

var load = lazy.Value(func() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if why := C.load(); why != nil {
		return fmt.Errorf("cannot load libnbd: %s; install the package libnbd0 or libnbd", C.GoString(why))
	}
	return nil
})

// Installed reports whether libnbd can be loaded.
func Installed() bool { return load() == nil }

// Dial connects to an export. The end of ctx interrupts all calls.
func Dial(ctx context.Context, e Export) (*Conn, error) {
	if err := load(); err != nil {
		return nil, err
	}
	socket, err := duplex.Connect(e.Socket)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to %s: %w", e.Socket, err)
	}
	owned, err := unix.FcntlInt(uintptr(socket), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, errors.Join(err, unix.Close(socket))
	}
	ctx, release := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() {
		unix.Shutdown(socket, unix.SHUT_RDWR) //nolint:errcheck // it fails only if the connection has ended
		unix.Close(socket)
	})
	c, meta := &Conn{export: e, release: release, entries: make([]uint32, 1<<15)}, e.context()
	name, metaName := C.CString(e.Name), C.CString(meta)
	defer C.free(unsafe.Pointer(name))
	defer C.free(unsafe.Pointer(metaName))
	var handle unsafe.Pointer
	c.Size, err = c.call(func() C.int64_t { return C.attach(&handle, C.int(owned), name, metaName) })
	if c.handle = handle; err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Conn) call(do func() C.int64_t) (n int64, _ error) {
	runtime.LockOSThread() // libnbd keeps its error per thread
	defer runtime.UnlockOSThread()
	if c.failed == nil {
		if n = int64(do()); n < 0 {
			c.failed = errors.New(C.GoString(C.last_error()))
		}
	}
	return n, c.failed
}

// Close ends the connection.
func (c *Conn) Close() {
	C.detach(c.handle, c.failed == nil)
	c.release()
}

// Read requests all ranges at once, and stores them one after the other.
func (c *Conn) Read(buffer []byte, ranges []storage.Range) error {
	var pairs []C.int64_t
	var total int64
	for _, r := range ranges {
		pairs, total = append(pairs, C.int64_t(r.Offset), C.int64_t(r.Length)), total+r.Length
	}
	if buffer = buffer[:total]; total == 0 {
		return nil
	}
	_, err := c.call(func() C.int64_t {
		return C.read_ranges(c.handle, unsafe.Pointer(&buffer[0]), &pairs[0], C.size_t(len(ranges)))
	})
	return err
}

// Write writes data, which must not be empty.
func (c *Conn) Write(offset int64, data []byte) error {
	_, err := c.call(func() C.int64_t {
		return C.write_range(c.handle, unsafe.Pointer(&data[0]), C.size_t(len(data)), C.uint64_t(offset))
	})
	return err
}

// Extents reports the parts of a range below 4 GiB in length that the Export selects or, by default, may contain data.
func (c *Conn) Extents(r storage.Range, visit func(storage.Range)) error {
	const zero = 2
	entries, data := c.entries, c.export.context() == dataContext
	for at, end := r.Offset, min(r.Offset+r.Length, c.Size); at < end; {
		n, err := c.call(func() C.int64_t {
			return C.read_status(c.handle, C.uint64_t(at), C.uint64_t(end-at), (*C.uint32_t)(&entries[0]), C.size_t(len(entries)))
		})
		if err != nil || n < 2 || entries[0] == 0 {
			return cmp.Or(err, fmt.Errorf("export %s has not reported the state of offset %d", c.export.Name, at))
		}
		for i := int64(0); i < n && at < end; i += 2 {
			length, flags := min(int64(entries[i]), end-at), entries[i+1]
			if data && flags&zero == 0 || !data && flags != 0 {
				visit(storage.Range{Offset: at, Length: length})
			}
			at += length
		}
	}
	return nil
}
