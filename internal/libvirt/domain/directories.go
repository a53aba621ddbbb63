package domain

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// PoolDirectories returns the target paths of libvirt's directory pools. It omits unreadable definitions, and
// inactive pools whose file system libvirt would have to mount.
func (r *Resolver) PoolDirectories() []string {
	dirs := r.PoolDirs
	if dirs == nil {
		dirs = DefaultPoolDirs()
	}
	var paths []string
	for i, dir := range dirs {
		running := i == 0
		entries, _ := os.ReadDir(r.Root + dir) //nolint:errcheck // the directory is optional
		for _, e := range entries {
			pool, err := r.pool(strings.TrimSuffix(e.Name(), ".xml"))
			if err != nil || pool.Target == nil || !filepath.IsAbs(pool.Target.Path) {
				continue
			}
			if pool.Type == "dir" || running && (pool.Type == "fs" || pool.Type == "netfs") {
				paths = append(paths, filepath.Clean(pool.Target.Path))
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
