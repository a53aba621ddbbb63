package domain

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// IsSaved reports whether a guest has a managed save image, NAME.save in libvirt's save directory
// ("/var/lib/libvirt/qemu/save"). At its next start such a guest resumes with the disk content that it has cached in
// memory, and libvirt deletes the file.
func IsSaved(dir, guest string) (bool, error) {
	_, err := os.Lstat(filepath.Join(dir, guest+".save"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("cannot determine whether guest %s has a managed-save image: %w", guest, err)
	}
	return err == nil, nil
}

// MarkSaved marks the guests that have a managed save image.
func MarkSaved(guests []*Domain, dir string) (err error) {
	for _, d := range possiblySaved(guests, dir) {
		if d.Saved, err = IsSaved(dir, d.Name); err != nil {
			return err
		}
		if d.Saved {
			d.savedImage = filepath.Join(dir, d.Name+".save")
		}
	}
	return nil
}

// possiblySaved omits the guests without an image, if listing the directory is faster than looking for each.
func possiblySaved(guests []*Domain, dir string) []*Domain {
	const few = 4
	if len(guests) <= few {
		return guests
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return guests
	}
	files := map[string]bool{}
	for _, e := range entries {
		files[e.Name()] = true
	}
	return slices.DeleteFunc(slices.Clone(guests), func(d *Domain) bool { return !d.Saved && !files[d.Name+".save"] })
}
