// Package saveimage finds the image from which libvirt is restoring a guest. The restore hook learns neither its path
// nor, with --xml, its content, but libvirt has the file open by then.
package saveimage

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"virtlvm/internal/libvirt/domain"
)

// File is an image of a guest's memory.
type File struct {
	Path     string // as libvirt sees it
	XML      []byte // can contain secrets
	Modified time.Time
	// Piped is set if a helper reads the file for libvirt, as with --bypass-cache. The helper may close it at any time.
	Piped bool
}

// Find returns the images of a guest that a libvirt daemon has open. proc is the mount point of procfs. An image that
// root cannot read is not found.
func Find(ctx context.Context, proc string, daemon int, uuid string) ([]File, error) {
	const timeout = 10 * time.Second // another of its files may be on a file system that hangs
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	done := make(chan []File, 1)
	go func() { done <- find(proc, strconv.Itoa(daemon), uuid) }()
	select {
	case files := <-done:
		return files, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("cannot read the open files of libvirt: %w", ctx.Err())
	}
}

func find(proc, daemon, uuid string) []File {
	files := openIn(filepath.Join(proc, daemon), uuid)
	for _, process := range entries(proc) {
		if !isHelperOf(process, daemon) {
			continue
		}
		for _, file := range openIn(process, uuid) {
			file.Piped = true
			files = append(files, file)
		}
	}
	return files
}

func isHelperOf(process, daemon string) bool {
	stat, err := os.ReadFile(filepath.Join(process, "stat"))
	if err != nil {
		return false
	}
	fields := strings.Fields(string(stat)) // PID, truncated name, state, parent
	return len(fields) > 3 && fields[1] == "(libvirt_iohelpe)" && fields[3] == daemon
}

// entries returns the paths in a directory of procfs, or none if its process has exited.
func entries(dir string) (paths []string) {
	all, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	for _, entry := range all {
		paths = append(paths, filepath.Join(dir, entry.Name()))
	}
	return paths
}

func openIn(process, uuid string) (files []File) {
	for _, descriptor := range entries(filepath.Join(process, "fd")) {
		file, isImage := read(descriptor)
		if !isImage {
			continue
		}
		if owner, err := domain.UUID(file.XML); err == nil && owner == uuid {
			files = append(files, file)
		}
	}
	return files
}

func read(descriptor string) (file File, isImage bool) {
	path, err := os.Readlink(descriptor)
	if err != nil {
		return File{}, false
	}
	// Opening a device or reading a pipe would have effects. The descriptor can be reused between any two calls.
	before, err := os.Stat(descriptor)
	if err != nil || !before.Mode().IsRegular() || before.Size() == 0 {
		return File{}, false
	}
	f, err := os.OpenFile(descriptor, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	if err != nil {
		return File{}, false
	}
	defer f.Close()
	opened, err := f.Stat()
	if err != nil || !os.SameFile(before, opened) {
		return File{}, false
	}
	doc := domain.SavedXML(f)
	return File{Path: path, XML: doc, Modified: opened.ModTime()}, doc != nil
}
