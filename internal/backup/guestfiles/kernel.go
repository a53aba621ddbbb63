package guestfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// shareKernel copies the newest kernel of the host into a directory that still belongs to root, because Ubuntu lets only root read
// those in /boot. It returns the variables with which supermin(1) builds the appliance from that copy. There are none if the
// distribution keeps its kernels elsewhere. root is "/", except in tests.
func (a account) shareKernel(root, dir string) ([]string, error) {
	image, version, err := newestKernel(root)
	if err != nil || image == "" {
		return nil, err
	}
	content, err := os.ReadFile(image)
	if err != nil {
		return nil, err
	}
	shared := filepath.Join(dir, "vmlinuz")
	if err := os.WriteFile(shared, content, 0o600); err != nil { //nolint:gosec // only root can write to the directory
		return nil, fmt.Errorf("cannot copy the kernel for libguestfs: %w", err)
	}
	return []string{"SUPERMIN_KERNEL=" + shared, "SUPERMIN_KERNEL_VERSION=" + version}, a.give(shared)
}

// newestKernel returns the one that was built last, among the ordinary kernels in /boot whose modules are installed.
func newestKernel(root string) (image, version string, _ error) {
	images, err := filepath.Glob(filepath.Join(root, "boot", "vmlinuz-*"))
	if err != nil {
		return "", "", err
	}
	var newest time.Time
	for _, candidate := range images {
		release := strings.TrimPrefix(filepath.Base(candidate), "vmlinuz-")
		_, err := os.Stat(filepath.Join(root, "lib", "modules", release, "modules.dep"))
		if errors.Is(err, fs.ErrNotExist) || strings.HasSuffix(release, "debug") {
			continue
		}
		info, err := os.Stat(candidate)
		if err != nil {
			return "", "", err
		}
		if !info.ModTime().Before(newest) {
			newest = info.ModTime()
			image = candidate
			version = release
		}
	}
	return image, version, nil
}
