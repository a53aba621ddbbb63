package gueststate

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"virtlvm/internal/base/atomicfile"
)

// ReadFile returns the content of state that is a single file, or nothing if that does not exist.
func ReadFile(path string) ([]byte, error) {
	content, err := readWhole(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	return content, nil
}

func readWhole(path string) ([]byte, error) {
	path, err := follow(path)
	if err != nil {
		return nil, err
	}
	info, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() > maxSize {
		return nil, errTooLarge
	}
	content := bytes.NewBuffer(make([]byte, 0, info.Size()+bytes.MinRead))
	err = readFile(content, path)
	return content.Bytes(), err
}

// WriteFile atomically replaces state that is a single file, and keeps its owner. A new file gets the owner of its directory, which
// libvirt gives to QEMU's user.
func WriteFile(path string, content []byte) error {
	if err := writeWhole(path, content); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

func writeWhole(path string, content []byte) error {
	path, err := follow(path)
	if err != nil {
		return err
	}
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	var owner syscall.Stat_t
	err = syscall.Lstat(path, &owner)
	if errors.Is(err, fs.ErrNotExist) {
		err = syscall.Stat(filepath.Dir(path), &owner)
	}
	if err != nil {
		return err
	}
	return atomicfile.WriteOwned(path, content, 0o600, int(owner.Uid), int(owner.Gid))
}

// Content returns the content of an item that is a single file.
func (i Item) Content() ([]byte, error) {
	zip, err := gzip.NewReader(bytes.NewReader(i.Archive))
	if err != nil {
		return nil, err
	}
	archive := tar.NewReader(zip)
	if _, err := archive.Next(); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(archive, maxSize))
}
