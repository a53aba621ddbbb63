package spool

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// Listing contains the paths in a spool, oldest first.
type Listing struct {
	Waiting []string // unprocessed events
	Broken  []string // unreadable events
}

// List lists the spool in dir. A missing directory is an empty spool.
func List(dir string) (Listing, error) {
	entries, err := readDir(dir)
	if err != nil {
		return Listing{}, err
	}
	var l Listing
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch {
		case isEvent(e):
			l.Waiting = append(l.Waiting, path)
		case strings.HasSuffix(e.Name(), brokenSuffix):
			l.Broken = append(l.Broken, path)
		}
	}
	return l, nil
}

// Drain passes each event to take, oldest first, and removes it on success. If take fails, that event
// and all later ones are kept. Unreadable files are renamed to *.broken. Drain returns the number of
// processed and renamed files.
//
// take must be idempotent: if a file cannot be removed, Drain returns an error and delivers the event
// again next time.
func Drain(dir string, take func(api.HookCall) error) (taken, broken int, err error) {
	entries, err := readDir(dir)
	if err != nil {
		return 0, 0, err
	}
	var failed []error
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if strings.HasPrefix(e.Name(), tempPrefix) {
			removeStaleTemp(path, time.Now())
			continue
		}
		if !isEvent(e) {
			continue
		}
		call, err := Read(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			broken++
			if err := os.Rename(path, path+brokenSuffix); err != nil {
				failed = append(failed, fmt.Errorf("cannot rename unreadable spool file: %w", err))
			}
			continue
		}
		if err := take(call); err != nil {
			failed = append(failed, fmt.Errorf("cannot process spooled event %s: %w", path, err))
			return taken, broken, errors.Join(failed...)
		}
		taken++
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			failed = append(failed, fmt.Errorf("cannot remove spooled event: %w", err))
			return taken, broken, errors.Join(failed...)
		}
	}
	return taken, broken, errors.Join(failed...)
}

// readDir returns the sorted entries of dir, or none if it does not exist.
func readDir(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read spool: %w", err)
	}
	return entries, nil
}

// removeStaleTemp deletes the incomplete file of a killed hook. Its event cannot be recovered.
func removeStaleTemp(path string, now time.Time) {
	info, err := os.Lstat(path)
	if err == nil && now.Sub(info.ModTime()) > tempMaxAge {
		_ = os.Remove(path)
	}
}
