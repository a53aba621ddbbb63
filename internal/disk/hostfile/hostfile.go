// Package hostfile accesses image files on behalf of commands.
//
// A path is resolved once, when a command is planned. From then on it is opened without following any symbolic link,
// and programs receive descriptors, so that nobody can redirect an access after it was authorized. Where root is
// denied, as on NFS with root_squash, the access is repeated as the owner. Every call has a deadline.
package hostfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

const defaultTimeout = 15 * time.Second

// FS is the file system of this host.
type FS struct {
	// Root leads to the host's root directory from a private mount namespace. The default is "/".
	Root string
	// Receipts is the directory that records which files Commit has named.
	Receipts string
	// QEMUDir is a directory that belongs to the user that QEMU runs as.
	QEMUDir string
	// Tools are the directories that contain programs. The default is $PATH.
	Tools []string
	// Timeout bounds each call; 0 selects the default.
	Timeout time.Duration
	// Stalled, if set, is called with the path of an operation that exceeds the default timeout, and with "" if it completes.
	Stalled func(path string)
	// Bandwidth limits the transfers of all Handles together, in bytes per second; 0 for no limit.
	Bandwidth int64
	// Fault, if set, is asked before each read whether it fails, so that tests can have bad sectors.
	Fault func(path string, offset, length int64) error
	// Link replaces os.Link, if set.
	Link func(from, to string) error
	// Exec replaces the execution of programs, if set. It receives plain paths and returns the exit code.
	Exec func(ctx context.Context, argv []string, stdout, stderr io.Writer) int

	mu      sync.Mutex
	paid    time.Time                  // when the transfers so far are within the Bandwidth
	overdue map[<-chan struct{}]string // directories of abandoned calls, by the channel that signals their end
}

// bounded runs an operation on a path and abandons it at the deadline. Until an abandoned operation returns, others
// in its directory do not start: they would block more threads, or overtake it.
func bounded[T any](ctx context.Context, h *FS, verb, path string, do func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(h.Timeout, defaultTimeout))
	defer cancel()
	var result, none T
	if dir := filepath.Dir(path); h.awaitOverdue(ctx, dir) {
		var err error
		done := make(chan struct{})
		go func() {
			result, err = do()
			h.mu.Lock()
			defer h.mu.Unlock()
			delete(h.overdue, done)
			close(done)
		}()
		if h.await(ctx, done, path) {
			return result, describe(verb, path, err)
		}
		h.abandon(done, dir)
	}
	return none, api.Errorf(api.KindUnknown, "cannot %s %s: the file system does not respond; check its mount and server", verb, path)
}

// await reports whether a call ends before ctx does.
func (h *FS) await(ctx context.Context, done <-chan struct{}, path string) bool {
	var late <-chan time.Time
	if h.Stalled != nil {
		late = time.After(defaultTimeout)
	}
	for stalled := false; ; stalled = true {
		select {
		case <-done:
			if stalled {
				h.Stalled("")
			}
			return true
		case <-ctx.Done():
			return false
		case <-late:
			h.Stalled(path)
		}
	}
}

func (h *FS) fault(path string, offset, length int64) error {
	if h.Fault == nil {
		return nil
	}
	return h.Fault(path, offset, length)
}

func (h *FS) do(ctx context.Context, verb, path string, do func() error) error {
	_, err := bounded(ctx, h, verb, path, func() (struct{}, error) { return struct{}{}, do() })
	return err
}

func (h *FS) abandon(done <-chan struct{}, dir string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.overdue == nil {
		h.overdue = map[<-chan struct{}]string{}
	}
	select {
	case <-done:
	default:
		h.overdue[done] = dir
	}
}

func (h *FS) awaitOverdue(ctx context.Context, dir string) bool {
	var pending []<-chan struct{}
	h.mu.Lock()
	for done, at := range h.overdue {
		if at == dir {
			pending = append(pending, done)
		}
	}
	h.mu.Unlock()
	for _, done := range pending {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// describe converts a system error to an API error, without the names of descriptors.
func describe(verb, path string, err error) error {
	if _, described := errors.AsType[*api.Error](err); described || err == nil {
		return err
	}
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		err = errno
	}
	kind, advice := api.KindBadRequest, ""
	switch {
	case errors.Is(err, fs.ErrNotExist):
		kind = api.KindNotFound
	case errors.Is(err, fs.ErrPermission):
		advice = "; on NFS with root_squash, grant QEMU's user access"
	case errors.Is(err, unix.ESTALE), errors.Is(err, unix.EIO):
		advice = "; check the mount and its server"
	}
	return api.WrapError(kind, fmt.Sprintf("cannot %s %s: %v%s", verb, path, err, advice), err)
}
