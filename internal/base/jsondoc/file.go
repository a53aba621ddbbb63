package jsondoc

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"virtlvm/internal/base/atomicfile"
)

// File is a document of type T in a file that only its owner can read. The caller serialises changes.
type File[T any] struct {
	Path    string
	Version int
	// Volatile is set for state that ends with the boot. It is replaced atomically, but not flushed to the disk.
	Volatile bool
}

// Read returns the document, or the zero value if there is none or with an error.
func (f File[T]) Read() (doc T, found bool, err error) {
	var none T
	data, err := os.ReadFile(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return none, false, nil
	}
	if err != nil {
		return none, false, f.failed("read", err)
	}
	if err := Decode(data, f.Version, &doc); err != nil {
		return none, false, f.failed("read", err)
	}
	return doc, true, nil
}

// Write replaces the document atomically, and creates its directory. doc must have the version of the file.
// It replaces a damaged file, but not one of a newer release.
func (f File[T]) Write(doc T) error {
	data, err := json.Marshal(doc)
	if err != nil {
		return f.failed("write", err)
	}
	if CheckVersion(data, f.Version) != nil {
		return f.failed("write", fmt.Errorf("the new content lacks version %d", f.Version))
	}
	if err := f.checkReplaceable(); err != nil {
		return f.failed("write", err)
	}
	if err := f.replace(append(data, '\n')); err != nil {
		return f.failed("write", err)
	}
	return nil
}

// Remove removes the file, if it exists, unless it is of a newer release.
func (f File[T]) Remove() error {
	if err := f.checkReplaceable(); err != nil {
		return f.failed("remove", err)
	}
	if err := os.Remove(f.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return f.failed("remove", err)
	}
	return nil
}

// checkReplaceable fails if the file is of a newer release, or if that cannot be determined.
func (f File[T]) checkReplaceable() error {
	data, err := os.ReadFile(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := CheckVersion(data, f.Version); errors.Is(err, ErrNewer) {
		return err
	}
	return nil
}

func (f File[T]) replace(data []byte) error {
	if err := os.MkdirAll(filepath.Dir(f.Path), 0o700); err != nil {
		return err
	}
	if !f.Volatile {
		return atomicfile.Write(f.Path, data, 0o600)
	}
	next := f.Path + ".new"
	if err := os.WriteFile(next, data, 0o600); err != nil {
		return err
	}
	return os.Rename(next, f.Path)
}

// failed names the file once.
func (f File[T]) failed(action string, err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok && pathErr.Path == f.Path {
		err = pathErr.Err
	}
	return fmt.Errorf("cannot %s %s: %w", action, f.Path, err)
}
