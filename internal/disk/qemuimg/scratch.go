package qemuimg

import (
	"fmt"
	"os"
	"path/filepath"

	"virtlvm/internal/disk/tempdir"
)

// Scratch returns the small image that create writes to a local temporary file, where access needs no precautions.
func Scratch(create func(path string) error) ([]byte, error) {
	dir, err := tempdir.Make(os.TempDir(), "image")
	if err != nil {
		return nil, fmt.Errorf("cannot prepare an empty image: %w", err)
	}
	defer dir.Remove()
	path := filepath.Join(dir.Path, "image")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return nil, fmt.Errorf("cannot prepare an empty image: %w", err)
	}
	if err := create(path); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
}
