package guestfiles

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/guestfs"
)

const permissionBits = 0o7777

// file is a file with its clean path, whose directories are no links.
type file struct {
	path string
	guestfs.Stat
}

func (f file) kind() api.GuestFileType {
	switch f.Mode & syscall.S_IFMT {
	case syscall.S_IFREG:
		return api.FileRegular
	case syscall.S_IFDIR:
		return api.FileDirectory
	case syscall.S_IFLNK:
		return api.FileLink
	}
	return api.FileSpecial
}

func (f file) modified() time.Time { return time.Unix(f.Seconds, f.Nanoseconds).UTC() }

// isName reports whether text can be the name of a directory's entry.
func isName(text string) bool {
	return !slices.Contains([]string{"", ".", ".."}, text) && !strings.Contains(text, "/")
}

// find looks up a requested path. A final link is followed on request, or if a slash comes after it.
func (t *tree) find(requested api.GuestPath, follow bool) (file, error) {
	if err := requested.Check(); err != nil {
		return file{}, err
	}
	whole := string(requested)
	dir, name := path.Split(whole)
	if follow || !isName(name) {
		dir = whole
		name = ""
	}
	if err := t.gapAround(path.Clean(whole)); err != nil { // a link that the mount would hide can lead out of it
		return file{}, err
	}
	resolved, err := t.Resolve(dir)
	if err != nil {
		return file{}, cmp.Or(t.explainMissing(path.Clean(whole)), unreadable(whole, err))
	}
	f := file{path: path.Join("/", resolved, name)}
	if err := t.gapAround(f.path); err != nil {
		return file{}, err
	}
	if f.Stat, err = t.Stat(f.path); err != nil {
		return file{}, unreadable(whole, err)
	}
	return f, nil
}

// entries returns those of a directory, in the order of their names.
func (t *tree) entries(dir string) ([]file, error) {
	names, err := t.Names(dir)
	if err != nil {
		return nil, unreadable(dir, err)
	}
	slices.Sort(names)
	for i, name := range names {
		// Either would let a forged file system place a member of an archive outside its directory.
		isRepeated := i > 0 && name == names[i-1]
		if isRepeated || !isName(name) {
			return nil, unreadable(dir, fmt.Errorf("it has the invalid entry %q", name))
		}
	}
	stats, err := t.Stats(dir, names)
	if err != nil {
		return nil, unreadable(dir, err)
	}
	files := make([]file, len(names))
	for i, name := range names {
		files[i] = file{path.Join(dir, name), stats[i]}
	}
	return files, nil
}

func (r *Reader) list(q api.FilesListRequest) (api.FileListing, error) {
	t, err := r.mount(q.Filesystem)
	if err != nil {
		return api.FileListing{}, err
	}
	top, err := t.find(q.Path, true)
	if api.KindOf(err) == api.KindNotFound { // it can be a link to nothing
		top, err = t.find(q.Path, false)
	}
	if err != nil {
		return api.FileListing{}, err
	}
	files := []file{top}
	if top.kind() == api.FileDirectory {
		if files, err = t.entries(top.path); err != nil {
			return api.FileListing{}, err
		}
	}
	listing := api.FileListing{Path: api.GuestPath(top.path), Files: make([]api.GuestFile, len(files))}
	for i, f := range files {
		if listing.Files[i], err = t.describe(f); err != nil {
			return api.FileListing{}, err
		}
	}
	return listing, nil
}

func (t *tree) describe(f file) (api.GuestFile, error) {
	entry := api.GuestFile{
		Name: path.Base(f.path), Path: api.GuestPath(f.path), Type: f.kind(), Size: f.Size,
		Mode: fmt.Sprintf("%04o", f.Mode&permissionBits), UID: f.UID, GID: f.GID,
	}
	if year := f.modified().Year(); 0 <= year && year <= 9999 { // RFC 3339 has no others
		entry.Modified = f.modified()
	}
	if entry.Type != api.FileLink {
		return entry, nil
	}
	target, err := t.Target(f.path)
	if err != nil {
		return entry, unreadable(f.path, err)
	}
	entry.Target = api.GuestPath(target)
	return entry, nil
}
