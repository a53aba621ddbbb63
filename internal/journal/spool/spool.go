// Package spool stores hook events on disk until the daemon can process them.
//
// Each event is a file named TIME-PID-RANDOM.json. TIME is Unix nanoseconds in 20 digits, so names sort
// chronologically. Names never contain external input. The content is an api.HookCall as JSON, without
// the domain XML, which can contain secrets. Unreadable files are renamed to *.broken and kept for
// inspection.
//
// The hook links this package, so it may import only the standard library and internal/api.
package spool

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"virtlvm/internal/api"
)

// MaxFileSize limits one event, in bytes.
const MaxFileSize = 1 << 20

// tempMaxAge is the age at which a temporary file is considered abandoned. Spooling takes far less
// time.
const tempMaxAge = time.Hour

const (
	eventSuffix  = ".json"
	brokenSuffix = ".broken"
	tempPrefix   = ".tmp-"
)

// Write durably adds an event, without its XML, to the spool in dir. It creates dir if necessary.
func Write(dir string, call api.HookCall) error {
	call.XML = nil
	data, err := json.Marshal(call)
	if err != nil {
		return fmt.Errorf("cannot encode hook event: %w", err)
	}
	if len(data) > MaxFileSize {
		return fmt.Errorf("cannot spool hook event: %d bytes exceed the limit of %d", len(data), MaxFileSize)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("cannot create the spool directory: %w", err)
	}
	name := eventName(time.Now(), os.Getpid())
	temp := filepath.Join(dir, tempPrefix+name)
	if err := writeSynced(temp, data); err != nil {
		_ = os.Remove(temp)
		return fmt.Errorf("cannot spool hook event: %w", err)
	}
	if err := os.Rename(temp, filepath.Join(dir, name)); err != nil {
		_ = os.Remove(temp)
		return fmt.Errorf("cannot spool hook event: %w", err)
	}
	// Sync the directory entry so that the event survives a power failure.
	if err := syncDir(dir); err != nil {
		return fmt.Errorf("cannot spool hook event: %w", err)
	}
	return nil
}

// Read returns the event in a spool file, marked as spooled. It accepts only regular files up to
// MaxFileSize and does not follow links.
func Read(path string) (api.HookCall, error) {
	var call api.HookCall
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return call, fmt.Errorf("cannot read spooled event: %w", err)
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return call, fmt.Errorf("cannot read spooled event: %w", err)
	}
	if !info.Mode().IsRegular() {
		return call, fmt.Errorf("cannot read spooled event %s: not a regular file", path)
	}
	data, err := io.ReadAll(io.LimitReader(f, MaxFileSize+1))
	if err != nil {
		return call, fmt.Errorf("cannot read spooled event: %w", err)
	}
	if len(data) > MaxFileSize {
		return call, fmt.Errorf("cannot read spooled event %s: more than %d bytes", path, MaxFileSize)
	}
	if err := json.Unmarshal(data, &call); err != nil {
		return api.HookCall{}, fmt.Errorf("cannot read spooled event %s: %w", path, err)
	}
	// Reject valid but empty JSON, such as {}.
	if call.Guest == "" && call.Op == "" {
		return api.HookCall{}, fmt.Errorf("cannot read spooled event %s: guest and operation are missing", path)
	}
	call.Spooled = true
	return call, nil
}

// eventName returns a unique name. It need not be unpredictable, because only root can access the
// directory, and crypto/rand would make the hook larger and slower to start.
func eventName(now time.Time, pid int) string {
	random := rand.Uint64() //nolint:gosec // no secret
	return fmt.Sprintf("%020d-%d-%016x%s", now.UnixNano(), pid, random, eventSuffix)
}

func writeSynced(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// isEvent reports whether a directory entry is an unprocessed event.
func isEvent(e fs.DirEntry) bool {
	return strings.HasSuffix(e.Name(), eventSuffix) && !strings.HasPrefix(e.Name(), ".")
}
