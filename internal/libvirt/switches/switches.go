// Package switches follows every version of libvirt's status files, to tell whether a guest that has stopped may have been
// switching to another image.
//
// The last version cannot tell. If QEMU ends during a block job, libvirt drops the job in the same way whether it had just begun
// or just pivoted. A poll can miss the version that shows a pivot, but a fanotify event keeps each version open until it is read.
package switches

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/wait"
)

// History is safe for concurrent use. It knows nothing while Follow is not running.
type History struct {
	Dir string // of the status files

	mu     sync.Mutex
	events *os.File          // nil unless it follows them
	guests map[string]*guest // by name
}

// MayBeSwitching reports whether a pivot or snapshot of a guest may have begun whose result libvirt has not recorded.
func (h *History) MayBeSwitching(name string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.events == nil {
		return true
	}
	h.drain()
	g := h.guests[name]
	return g == nil || g.mayBeSwitching()
}

// Follow reads the versions until ctx ends. It needs CAP_SYS_ADMIN.
func (h *History) Follow(ctx context.Context) error {
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC)
	if err != nil {
		return fmt.Errorf("cannot use fanotify: %w", err)
	}
	events := os.NewFile(uintptr(fd), "fanotify")
	defer events.Close()
	if err := h.mark(ctx, fd); err != nil {
		return err
	}
	raw, err := events.SyscallConn()
	if err != nil {
		return err
	}

	h.begin(events)
	defer h.end()
	defer context.AfterFunc(ctx, func() { _ = events.SetReadDeadline(time.Now()) })()
	err = raw.Read(func(uintptr) bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.drain()
		return false
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// mark waits for libvirt to create the directory.
func (h *History) mark(ctx context.Context, fd int) error {
	const mask = unix.FAN_MODIFY | unix.FAN_CLOSE_WRITE | unix.FAN_EVENT_ON_CHILD
	for {
		err := unix.FanotifyMark(fd, unix.FAN_MARK_ADD, mask, unix.AT_FDCWD, h.Dir)
		if !errors.Is(err, unix.ENOENT) {
			return err
		}
		if !wait.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// begin starts with the present versions. A guest whose file cannot be read stays unknown.
func (h *History) begin(events *os.File) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = events
	h.guests = map[string]*guest{}
	paths, _ := filepath.Glob(filepath.Join(h.Dir, "*.xml")) // a malformed pattern matches nothing
	for _, path := range paths {
		if doc, err := os.ReadFile(path); err == nil {
			g := &guest{}
			g.apply(doc)
			h.guests[strings.TrimSuffix(filepath.Base(path), ".xml")] = g
		}
	}
}

func (h *History) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = nil
}

// drain applies the queued events. If any is lost, all guests are unknown until they start again.
func (h *History) drain() {
	raw, err := h.events.SyscallConn()
	for err == nil {
		var buffer [64 * unix.FAN_EVENT_METADATA_LEN]byte
		var length int
		var unread error
		err = raw.Control(func(fd uintptr) { length, unread = unix.Read(int(fd), buffer[:]) })
		if errors.Is(unread, unix.EAGAIN) {
			return
		}
		err = errors.Join(err, unread)
		if err == nil {
			h.applyEvents(buffer[:length])
		}
	}
	clear(h.guests)
}

func (h *History) applyEvents(data []byte) {
	events := make([]unix.FanotifyEventMetadata, len(data)/unix.FAN_EVENT_METADATA_LEN)
	if _, err := binary.Decode(data, binary.NativeEndian, events); err != nil {
		clear(h.guests)
		return
	}
	for _, event := range events {
		overflow := event.Fd == unix.FAN_NOFD
		if overflow || h.applyEvent(event) != nil {
			clear(h.guests)
		}
	}
}

// applyEvent takes a version when it is written, because a fork of libvirt can delay the event for its closing.
func (h *History) applyEvent(event unix.FanotifyEventMetadata) error {
	file := os.NewFile(uintptr(event.Fd), "status file") //nolint:gosec // it is not negative
	defer file.Close()
	path, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(event.Fd)))
	if err != nil {
		return err
	}
	name, isStatus := guestOf(path)
	if !isStatus {
		return nil
	}
	doc, err := io.ReadAll(file)
	if err != nil {
		return err
	}

	complete := bytes.HasSuffix(bytes.TrimSpace(doc), []byte("</domstatus>"))
	switch {
	case complete && event.Mask&unix.FAN_MODIFY != 0:
		h.applyVersion(name, doc)
	case !complete && event.Mask&unix.FAN_CLOSE_WRITE != 0:
		delete(h.guests, name)
	}
	return nil
}

// guestOf returns the guest of a status file, which libvirt writes as NAME.xml.new and may have replaced since.
func guestOf(path string) (name string, isStatus bool) {
	base := strings.TrimSuffix(filepath.Base(path), " (deleted)")
	return strings.CutSuffix(strings.TrimSuffix(base, ".new"), ".xml")
}

func (h *History) applyVersion(name string, doc []byte) {
	if startsUp(doc) {
		h.guests[name] = &guest{}
	}
	if g := h.guests[name]; g != nil {
		g.apply(doc)
	}
}
