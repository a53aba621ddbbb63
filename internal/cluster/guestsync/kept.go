package guestsync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
)

// maxEarlier is the number of replaced definitions that a host keeps of each guest.
const maxEarlier = 32

// copyPath returns the file in which keepCopy keeps a definition.
func (r *Registry) copyPath(name string, d registration.Definition) string {
	return filepath.Join(r.Dir, "kept", filepath.Base(fmt.Sprintf("%s.%s.%.8s.xml", name, d.Host, d.Digest)))
}

// keepCopy writes a definition to a file that remains until the guest is deleted.
func (r *Registry) keepCopy(name string, d registration.Definition) error {
	path := r.copyPath(name, d)
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	return writeFile(path, []byte(d.XML))
}

// keptCopies returns the files that keepCopy has written for a guest, under any of its names.
func (r *Registry) keptCopies(uuid string) []string {
	dir := filepath.Join(r.Dir, "kept")
	entries, _ := os.ReadDir(dir) //nolint:errcheck // it need not exist

	var paths []string
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		doc, _ := os.ReadFile(path)  //nolint:errcheck // a directory has no UUID
		owner, _ := domain.UUID(doc) //nolint:errcheck // an invalid file belongs to no guest
		if owner == uuid {
			paths = append(paths, path)
		}
	}
	return paths
}

// keepEarlier adds a definition that is about to be replaced to the guest's history, and drops the oldest.
func (r *Registry) keepEarlier(uuid string, d registration.Definition) error {
	dir := filepath.Join(r.Dir, "kept", "earlier", uuid)
	if err := writeFile(filepath.Join(dir, fmt.Sprintf("%.8s.xml", d.Digest)), []byte(d.XML)); err != nil {
		return err
	}
	return pruneEarlier(dir)
}

// pruneEarlier removes all but the newest maxEarlier files of a directory. It goes on after an error.
func pruneEarlier(dir string) error {
	entries, err := os.ReadDir(dir)
	var all []fs.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			all = append(all, info)
		}
	}

	slices.SortFunc(all, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, info := range all[:max(0, len(all)-maxEarlier)] {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, info.Name())))
	}
	return err
}

// writeFile replaces a private file atomically and durably.
func writeFile(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	if err := atomicfile.Write(path, content, 0o600); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}
