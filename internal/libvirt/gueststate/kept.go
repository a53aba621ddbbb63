package gueststate

import (
	"io/fs"
	"path/filepath"
	"time"
)

// KeptPath returns the place for one copy of the state at a path. Replaced and Purge find it there.
func KeptPath(path, label string) string { return replacedName(filepath.Clean(path), label, 0) }

// AllReplaced lists what was set aside next to a path under any label.
func AllReplaced(path string) ([]string, error) { return allReplaced(filepath.Clean(path)) }

// Modified returns when a file of the state at a path last changed. Restore preserves that time.
func Modified(path string) (latest time.Time, err error) {
	path, err = follow(path)
	if err != nil {
		return latest, err
	}
	err = filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		hasContent := err == nil && info.Mode().IsRegular() && info.Size() > 0 // swtpm's lock file has none
		if hasContent && info.ModTime().After(latest) {
			latest = info.ModTime()
		}
		return err
	})
	return latest, err
}
