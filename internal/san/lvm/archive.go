package lvm

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
)

// Limits of the archive of one VG. The newest files are kept whatever their size.
const (
	archiveBytes              = 128 << 20
	archiveLeast, archiveMost = 10, 4000
)

// PruneArchive removes the oldest archived metadata of a VG from a directory. LVM adds a copy for each change, and limits
// only their age.
func PruneArchive(dir, vg string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	pattern := regexp.MustCompile(`^` + regexp.QuoteMeta(vg) + `_(\d+)-\d+\.vg$`)
	serial := map[string]int{}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		match := pattern.FindStringSubmatch(e.Name())
		if match != nil {
			serial[e.Name()], _ = strconv.Atoi(match[1]) //nolint:errcheck // the pattern admits only digits
		}
		return match == nil
	})
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return cmp.Compare(serial[b.Name()], serial[a.Name()]) })
	var total int64
	for i, e := range entries {
		info, failed := e.Info()
		if failed == nil {
			if total += info.Size(); i >= archiveMost || i >= archiveLeast && total > archiveBytes {
				failed = os.Remove(filepath.Join(dir, e.Name()))
			}
		}
		if !errors.Is(failed, fs.ErrNotExist) { // LVM also expires them
			err = cmp.Or(err, failed)
		}
	}
	return err
}
