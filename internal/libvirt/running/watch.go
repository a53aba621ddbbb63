package running

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/fsnotify/fsnotify"
	"golang.org/x/sys/unix"
)

// Watch signals on changed when a status file is created, modified or removed, or when the QEMU of a guest from the
// latest Observe exits. Signals carry no details and are coalesced but never lost, whether or not changed is buffered.
// Watch also signals every 10 s to cover a directory that does not exist yet and kernels without pidfd.
//
// It returns ctx's error when ctx is done, and fails immediately if no inotify instance is available.
func (o *Observer) Watch(ctx context.Context, changed chan<- struct{}) error {
	notify, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("cannot watch guests: %w", err)
	}
	w := watcher{
		observer: o,
		notify:   notify,
		ended:    make(chan int),
		qemus:    map[int]*os.File{},
	}
	defer w.close()
	news, unsubscribe := o.subscribe()
	defer unsubscribe()
	fallback := time.NewTicker(o.fallback)
	defer fallback.Stop()

	w.addDir()
	w.follow(ctx)
	// Cover changes from before the watch started.
	pending := true
	for {
		var hint chan<- struct{}
		if pending {
			hint = changed
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case hint <- struct{}{}:
			pending = false
		case e := <-notify.Events:
			pending = w.event(e) || pending
		case err := <-notify.Errors:
			// Events may have been lost, for example in a queue overflow.
			pending = err != nil || pending
		case pid := <-w.ended:
			w.forget(pid)
			pending = true
		case <-news:
			w.follow(ctx)
		case <-fallback.C:
			w.addDir()
			pending = true
		}
	}
}

// subscribe registers for notifications from Observe.
func (o *Observer) subscribe() (news <-chan struct{}, unsubscribe func()) {
	c := make(chan struct{}, 1)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.watchers[c] = struct{}{}
	return c, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.watchers, c)
	}
}

// watcher is the state of one Watch.
type watcher struct {
	observer *Observer
	notify   *fsnotify.Watcher
	watching bool             // the directory is being watched
	ended    chan int         // PIDs of exited processes
	qemus    map[int]*os.File // pidfds by pid
}

// addDir starts watching the directory if it exists and is not watched yet.
func (w *watcher) addDir() {
	if !w.watching {
		w.watching = w.notify.Add(w.observer.dir) == nil
	}
}

// event reports whether a file system event concerns guests.
func (w *watcher) event(e fsnotify.Event) bool {
	if filepath.Clean(e.Name) == filepath.Clean(w.observer.dir) {
		if e.Has(fsnotify.Remove) || e.Has(fsnotify.Rename) {
			// The watch disappeared with the directory. The next tick adds a new one.
			_ = w.notify.Remove(w.observer.dir) //nolint:errcheck // it may be gone already
			w.watching = false
		}
		return true
	}
	return strings.HasSuffix(e.Name, statusSuffix)
}

// follow opens a pidfd for each guest of the latest observation and closes all others.
func (w *watcher) follow(ctx context.Context) {
	wanted := map[int]bool{}
	for _, g := range w.observer.known() {
		if g.PID == 0 {
			continue
		}
		wanted[g.PID] = true
		if w.qemus[g.PID] != nil {
			continue
		}
		f, err := openPidfd(w.observer.proc, g)
		if err != nil {
			// Rely on polling.
			continue
		}
		w.qemus[g.PID] = f
		go wait(ctx, f, g.PID, w.ended)
	}
	for pid := range w.qemus {
		if !wanted[pid] {
			w.forget(pid)
		}
	}
}

func (w *watcher) forget(pid int) {
	if f := w.qemus[pid]; f != nil {
		_ = f.Close()
		delete(w.qemus, pid)
	}
}

func (w *watcher) close() {
	for pid := range w.qemus {
		w.forget(pid)
	}
	_ = w.notify.Close()
}

// errReused indicates that the PID was reused after the guest was observed.
var errReused = errors.New("the pid was reused by another process")

// openPidfd opens a pidfd for the observed process of a guest.
func openPidfd(proc string, g Guest) (*os.File, error) {
	fd, err := unix.PidfdOpen(g.PID, unix.PIDFD_NONBLOCK)
	if errors.Is(err, unix.EINVAL) {
		// The flag requires Linux 5.10.
		if fd, err = unix.PidfdOpen(g.PID, 0); err == nil {
			err = unix.SetNonblock(fd, true)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot watch process %d: %w", g.PID, err)
	}
	f := os.NewFile(uintptr(fd), "pidfd")
	// The PID may have been reused before the pidfd was opened.
	stat, err := readStat(filepath.Join(proc, strconv.Itoa(g.PID), "stat"))
	if err == nil && stat.start != g.seen {
		err = errReused
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// wait reports pid when its process exits, which makes the pidfd readable (pidfd_open(2)). It returns when f is
// closed.
func wait(ctx context.Context, f *os.File, pid int, ended chan<- int) {
	conn, err := f.SyscallConn()
	if err != nil {
		return
	}
	err = conn.Read(func(fd uintptr) bool {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}} //nolint:gosec // a file descriptor fits
		n, err := unix.Poll(fds, 0)
		return n > 0 || (err != nil && !errors.Is(err, unix.EINTR))
	})
	if err != nil {
		return
	}
	select {
	case ended <- pid:
	case <-ctx.Done():
	}
}
