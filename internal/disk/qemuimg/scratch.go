package qemuimg

import (
	"fmt"
	"os"
)

// Scratch returns the small image that create writes to a local temporary file, where access needs no precautions.
func Scratch(create func(path string) error) ([]byte, error) {
	f, err := os.CreateTemp("", "virtlvm-image-")
	if err != nil {
		return nil, fmt.Errorf("cannot prepare an empty image: %w", err)
	}
	defer func() { _, _ = f.Close(), os.Remove(f.Name()) }()
	if err := create(f.Name()); err != nil {
		return nil, err
	}
	return os.ReadFile(f.Name())
}
