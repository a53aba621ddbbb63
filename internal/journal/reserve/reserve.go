// Package reserve sets disk space aside, so that guests can stop or be restarted on a host whose state directory is full, or leave it.
//
// Whatever has filled the disk may take freed space too. The reserve therefore consists of small files, and gives up one
// at a time, only while such work is under way. They are allocated but empty, so that backups do not copy them.
package reserve

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
)

const (
	partSize = 2 << 20 // bytes
	maxParts = 32
	// headroom is the space in bytes that is kept free while the reserve is open.
	headroom = partSize / 2
	// openFor is the time after a request during which its work may use the reserve.
	openFor = 10 * time.Minute
)

// Reserve is safe for concurrent use.
type Reserve struct {
	// Opened signals that Pass is due.
	Opened chan struct{}

	dir   string
	mu    sync.Mutex
	until time.Time
}

// In returns the reserve of a state directory. It is empty until the first Pass.
func In(stateDir string) *Reserve {
	return &Reserve{dir: model.DirReserve.Path(stateDir), Opened: make(chan struct{}, 1)}
}

// Open makes room for the stop, departure, automatic restart or block job of a guest, if the disk is full.
func (r *Reserve) Open(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.until = time.Now().Add(openFor)
	tolerate.Log(ctx, "release reserved disk space", r.release())
	select {
	case r.Opened <- struct{}{}:
	default:
	}
}

// Pass keeps room while the reserve is open, and otherwise refills it. It returns the pause before the next pass.
func (r *Reserve) Pass(ctx context.Context) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Now().Before(r.until) {
		tolerate.Log(ctx, "release reserved disk space", r.release())
		return time.Second
	}
	tolerate.Log(ctx, "reserve disk space", r.fill()) // the check virtlvm.space reports a full disk
	return time.Minute
}

// NearlyFull reports whether the disk has too little space for further guests. The reserve is not for those.
func (r *Reserve) NearlyFull() bool {
	_, err := os.Stat(r.dir)
	return err == nil && !r.hasFree(2*partSize)
}

func (r *Reserve) part(n int) string { return filepath.Join(r.dir, strconv.Itoa(n)) }

// fill takes at most half of the free space.
func (r *Reserve) fill() error {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}
	for n := range maxParts {
		var st unix.Stat_t
		if unix.Stat(r.part(n), &st) == nil && st.Blocks*512 >= partSize {
			continue
		}
		if !r.hasFree(uint64(n+2) * partSize) {
			return nil
		}
		if err := allocate(r.part(n), partSize); err != nil {
			return err
		}
	}
	return nil
}

func (r *Reserve) release() error {
	for n := maxParts - 1; n >= 0 && r.full(); n-- {
		if err := os.RemoveAll(r.part(n)); err != nil {
			return err
		}
	}
	return nil
}

// full tries an allocation if space is low, because ext4 and XFS count blocks as free that they give to nobody.
func (r *Reserve) full() bool {
	if r.hasFree(maxParts * partSize) {
		return false
	}
	probe := filepath.Join(r.dir, "probe")
	err := errors.Join(allocate(probe, headroom), os.Remove(probe))
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
}

func (r *Reserve) hasFree(bytes uint64) bool {
	var st unix.Statfs_t
	if unix.Statfs(r.dir, &st) != nil {
		return false
	}
	hasInodes := st.Files == 0 || st.Ffree > maxParts        // btrfs has no limit
	return hasInodes && st.Bavail*uint64(st.Frsize) >= bytes //nolint:gosec // sizes are not negative
}

func allocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size), f.Close())
}
