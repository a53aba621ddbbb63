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
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/base/atomicfile"
)

// Restore durably writes an item to a path and verifies its checksum. Different state at that path is renamed,
// never deleted; Replaced finds it by the label. Restore can be repeated after a crash.
func Restore(path string, item Item, label string) error {
	if err := restore(path, item, label); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

func restore(path string, item Item, label string) error {
	path, err := follow(path)
	if err != nil {
		return err
	}
	old, err := capture(path)
	if err != nil {
		return err
	}
	if old.Digest == item.Digest { // possibly the very file that was captured
		return errors.Join(eachEntry(path, item.Archive, setAttributes), syncTree(path))
	}
	return withScratch(path, func(scratch string) error {
		staged := filepath.Join(scratch, top)
		if err := eachEntry(staged, item.Archive, extractEntry); err != nil {
			return err
		}
		if err := syncTree(staged); err != nil {
			return err
		}
		switch written, err := capture(staged); {
		case err != nil:
			return err
		case written.Digest != item.Digest:
			return errors.New("the checksum of the copy does not match")
		}
		if old.Exists() {
			if err := SetAside(path, label); err != nil {
				return err
			}
		}
		return os.Rename(staged, path)
	})
}

// SetAside renames the state at a path, so that Replaced finds it by the label.
func SetAside(path, label string) error {
	path, err := follow(path)
	if err != nil {
		return err
	}
	return errors.Join(os.Rename(path, replacedName(path, label, len(Replaced(path, label)))), atomicfile.Sync(filepath.Dir(path)))
}

const replacedInfix = ".replaced-"

func replacedName(path, label string, n int) string {
	return path + replacedInfix + label + "." + strconv.Itoa(n+1)
}

// Replaced lists the state that Restore has set aside under a label.
func Replaced(path, label string) (names []string) {
	path, err := follow(path)
	for err == nil {
		name := replacedName(path, label, len(names))
		if _, err = os.Lstat(name); err == nil {
			names = append(names, name)
		}
	}
	return names
}

// Remove deletes the state at a path atomically, so that a crash cannot leave a part of it there.
func Remove(path string) error {
	return withScratch(filepath.Clean(path), func(scratch string) error { return os.Rename(path, filepath.Join(scratch, top)) })
}

// withScratch calls change with an empty private directory next to path, then commits the parent directory.
func withScratch(path string, change func(scratch string) error) error {
	scratch := path + ".virtlvm-tmp"
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.RemoveAll(scratch); err != nil {
		return err
	}
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return err
	}
	return errors.Join(change(scratch), os.RemoveAll(scratch), atomicfile.Sync(filepath.Dir(path)))
}

// makeDir creates missing directories that QEMU and swtpm can traverse, regardless of the umask.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return errors.Join(os.Chmod(dir, 0o711), atomicfile.Sync(dir), atomicfile.Sync(filepath.Dir(dir))) //nolint:gosec // libvirt's mode
}

// eachEntry validates the entries of an archive, maps them to path and applies a function to each.
func eachEntry(path string, archive []byte, apply func(*os.Root, *tar.Header, io.Reader) error) error {
	root, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer root.Close()
	zip, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return err
	}
	r, size := tar.NewReader(zip), int64(0)
	for entries := 1; ; entries++ {
		h, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case entries > maxEntries || h.Size > maxSize-size:
			return errTooLarge
		case !fs.ValidPath(h.Name), !strings.HasPrefix(h.Name+"/", top+"/"), h.Typeflag != tar.TypeDir && h.Typeflag != tar.TypeReg:
			return fmt.Errorf("invalid archive entry %q", h.Name)
		}
		size += h.Size
		h.Name = filepath.Base(path) + h.Name[len(top):]
		if err := apply(root, h, r); err != nil {
			return err
		}
	}
}

func extractEntry(root *os.Root, h *tar.Header, content io.Reader) (err error) {
	if h.Typeflag == tar.TypeDir {
		err = root.Mkdir(h.Name, 0o700)
	} else {
		var f *os.File
		if f, err = root.OpenFile(h.Name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
			_, err = io.Copy(f, content)
			err = errors.Join(err, f.Close())
		}
	}
	if err != nil {
		return err
	}
	return setAttributes(root, h, nil)
}

func setAttributes(root *os.Root, h *tar.Header, _ io.Reader) error {
	owner, err := ownerOf(h).Lookup()
	if err != nil {
		return err
	}
	return errors.Join(root.Lchown(h.Name, owner.UID, owner.GID), root.Chmod(h.Name, h.FileInfo().Mode().Perm()), root.Chtimes(h.Name, time.Time{}, h.ModTime))
}

// syncTree commits a file or directory tree, and its name.
func syncTree(path string) error {
	return errors.Join(filepath.WalkDir(path, func(file string, _ fs.DirEntry, err error) error {
		return errors.Join(err, atomicfile.Sync(file))
	}), atomicfile.Sync(filepath.Dir(path)))
}

// Sync commits the state at a path to the local disk.
func Sync(path string) error {
	path, err := follow(path)
	if err != nil {
		return err
	}
	return syncTree(path)
}

// Replace is Restore without keeping the previous state. The zero Item removes it.
func Replace(path string, item Item, label string) error {
	if !item.Exists() {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return Remove(path)
	}
	err := Restore(path, item, label)
	for _, old := range Replaced(path, label) {
		if err == nil {
			err = Remove(old)
		}
	}
	return err
}

// Purge deletes the state at a path, and all that was set aside next to it under any label.
func Purge(path string) error {
	path = filepath.Clean(path)
	kept, err := allReplaced(path)
	for _, name := range kept {
		err = errors.Join(err, Remove(name))
	}
	return errors.Join(err, Replace(path, Item{}, ""), os.RemoveAll(path+".virtlvm-tmp"))
}

// MoveReplaced moves all that was set aside next to one path, so that it is next to another in the same directory.
func MoveReplaced(from, to string) error {
	from = filepath.Clean(from)
	kept, err := allReplaced(from)
	if err != nil || len(kept) == 0 {
		return err
	}
	for _, name := range kept {
		label := strings.TrimSuffix(strings.TrimPrefix(name, from+replacedInfix), filepath.Ext(name))
		err = errors.Join(err, os.Rename(name, replacedName(to, label, len(Replaced(to, label)))))
	}
	return errors.Join(err, atomicfile.Sync(filepath.Dir(to)))
}

// allReplaced lists what was set aside next to a clean path under any label.
func allReplaced(path string) (names []string, err error) {
	dir, name := filepath.Split(path)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), name+replacedInfix) {
			names = append(names, dir+e.Name())
		}
	}
	return names, err
}
