package domain

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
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
	for _, d := range guests {
		if d.Saved, err = IsSaved(dir, d.Name); err != nil {
			return err
		}
		if d.Saved {
			d.savedImage = filepath.Join(dir, d.Name+".save")
		}
	}
	return nil
}
