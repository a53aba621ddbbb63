package guestfiles

import (
	"path"
	"strings"
	"syscall"

	"virtlvm/internal/api"
)

// ntfs-3g shows some files of Windows as what they are not.
const (
	typeNTFS = "ntfs"
	// reparseTarget begins the target of the link that stands for a file which only a filter of Windows can read.
	reparseTarget = "unsupported reparse "
)

// asInGuest returns a file as its guest sees it. It fails if the appliance cannot give its bytes.
func (t *tree) asInGuest(f file) (file, error) {
	if t.typeAt(f.path) != typeNTFS {
		return f, nil
	}
	switch f.Mode & syscall.S_IFMT {
	case syscall.S_IFIFO: // an empty system file
		f.Mode = f.Mode&^syscall.S_IFMT | syscall.S_IFREG
	case syscall.S_IFSOCK:
		return f, needsWindows(f.path, "it is a system file of one byte")
	case syscall.S_IFLNK:
		target, err := t.Target(f.path)
		if err != nil {
			return f, unreadable(f.path, err)
		}
		if strings.HasPrefix(target, reparseTarget) {
			return f, needsWindows(f.path, "it is deduplicated, compacted or stored in a cloud ("+target+")")
		}
	}
	return f, nil
}

// explainMissing returns the error for the file of Windows, if any, that makes a clean path look like a link to nothing.
func (t *tree) explainMissing(name string) error {
	for ; name != "/"; name = path.Dir(name) {
		dir, err := t.Resolve(path.Dir(name))
		if err != nil {
			continue
		}
		f := file{path: path.Join(dir, path.Base(name))}
		if f.Stat, err = t.Stat(f.path); err != nil {
			return nil //nolint:nilerr // the caller reports that it is missing
		}
		_, err = t.asInGuest(f)
		return err
	}
	return nil
}

func needsWindows(name, why string) error {
	return api.Errorf(api.KindUnsupported, "cannot read %q: %s; name other files, or restore the disk with "+
		"'virtlvm backup restore --disk' and attach it to a Windows guest", name, why)
}
