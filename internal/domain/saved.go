package domain

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// IsSaved reports whether a guest has a managed-save image: a file NAME.save in libvirt's folder of them
// ("/var/lib/libvirt/qemu/save"). Such a guest goes on at its next start where it was, with what its memory knows of
// its disks' content; the file goes when it runs.
func IsSaved(dir, guest string) (bool, error) {
	_, err := os.Lstat(filepath.Join(dir, guest+".save"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("cannot determine whether guest %s has a managed-save image: %w", guest, err)
	}
	return err == nil, nil
}

// MarkSaved notes which guests have one.
func MarkSaved(guests []*Domain, dir string) (err error) {
	for _, d := range guests {
		if d.Saved, err = IsSaved(dir, d.Name); err != nil {
			return err
		}
	}
	return nil
}
