package watch

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Opens calls opened once the watch is established and then whenever files in a directory have been opened, until ctx
// is done. fsnotify does not expose these events.
func Opens(ctx context.Context, dir string, opened func()) error {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return fmt.Errorf("cannot watch %s: %w", dir, err)
	}
	events := os.NewFile(uintptr(fd), "inotify")
	defer func() { _ = events.Close() }()
	_, err = unix.InotifyAddWatch(fd, dir, unix.IN_OPEN)
	defer context.AfterFunc(ctx, func() { _ = events.Close() })()
	for buf := make([]byte, maxMessage); err == nil; _, err = events.Read(buf) {
		opened()
	}
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("cannot watch %s: %w", dir, err)
}
