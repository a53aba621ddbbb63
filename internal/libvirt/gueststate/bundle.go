package gueststate

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

const (
	maxSize    = 128 << 20 // the raw NVRAM of an aarch64 guest has 64 MiB, mostly padding
	maxArchive = 6 << 20
	maxEntries = 256
	// top is the name of the captured file or directory in an archive.
	top = "state"
)

var errTooLarge = fmt.Errorf("it exceeds %d files, %d MiB, or %d MiB after compression", maxEntries, maxSize>>20, maxArchive>>20)

// Bundle is a guest's state by Location.Name. It contains no host paths.
type Bundle map[string]Item

// Item is the content of one Location. The zero value means that there is no state.
type Item struct {
	Archive []byte  `json:"archive"` // gzip-compressed tar, with owners by name
	Digest  string  `json:"digest"`  // SHA-256 of the names and contents
	Size    int64   `json:"size"`    // uncompressed bytes
	Owners  []Owner `json:"-"`
}

// Exists reports whether there is any state.
func (i Item) Exists() bool { return i.Digest != "" }

// String keeps the content out of formatted messages.
func (i Item) String() string { return fmt.Sprintf("%d bytes of guest state", i.Size) }

// Capture reads a file or directory.
func Capture(path string) (Item, error) {
	item, err := capture(path)
	if err != nil {
		return Item{}, fmt.Errorf("cannot read %s: %w", path, err)
	}
	return item, nil
}

func capture(path string) (item Item, err error) {
	if path, err = follow(path); err != nil {
		return item, err
	}
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return item, nil
	}
	var archive bytes.Buffer
	zip, digest, entries := gzip.NewWriter(&archive), sha256.New(), 0
	w := tar.NewWriter(zip)
	err = filepath.Walk(path, func(file string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		h, err := item.add(top+file[len(path):], info)
		if err != nil {
			return err
		}
		if entries++; entries > maxEntries || item.Size > maxSize {
			return errTooLarge
		}
		_, _ = fmt.Fprintf(digest, "%q %c %d\n", h.Name, h.Typeflag, h.Size) // a hash never fails
		if err := w.WriteHeader(h); err != nil || info.IsDir() {
			return err
		}
		return readFile(io.MultiWriter(w, digest), file)
	})
	if err == nil {
		err = errors.Join(w.Close(), zip.Close())
	}
	if archive.Len() > maxArchive {
		err = errTooLarge
	}
	item.Archive, item.Digest = archive.Bytes(), hex.EncodeToString(digest.Sum(nil))
	return item, err
}

// add accounts for an archive entry and returns its header.
func (i *Item) add(name string, info fs.FileInfo) (*tar.Header, error) {
	if !info.IsDir() && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is neither a regular file nor a directory", info.Name())
	}
	h, err := tar.FileInfoHeader(info, "")
	if err != nil {
		return nil, err
	}
	h.Name, h.Format = name, tar.FormatPAX
	i.Size += h.Size
	if o := ownerOf(h); !slices.Contains(i.Owners, o) {
		i.Owners = append(i.Owners, o)
	}
	return h, nil
}

func readFile(w io.Writer, path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// follow resolves a location that is a symbolic link. The NVRAM directory belongs to QEMU's user, so only the
// administrator's links are trusted.
func follow(path string) (string, error) {
	path = filepath.Clean(path)
	var st syscall.Stat_t
	if syscall.Lstat(path, &st) != nil || st.Mode&syscall.S_IFMT != syscall.S_IFLNK {
		return path, nil
	}
	if int(st.Uid) != os.Geteuid() {
		return "", errors.New("it is a symbolic link that does not belong to root")
	}
	return filepath.EvalSymlinks(path)
}
