package domain

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Kernel limits on the symbolic links and bytes in one path.
const (
	maxLinks = 40
	maxPath  = 4096
)

// trail resolves a path one symbolic link at a time. Unlike the kernel, it continues past missing components, because
// an inactive volume has no device.
type trail struct {
	files *Resolver
	start string // for messages
	done  []string
	rest  []string
	links int
}

func newTrail(files *Resolver, path string) *trail {
	return &trail{files: files, start: path, rest: strings.Split(path, "/")}
}

// path returns the current path, which is resolved up to the first unexamined component.
func (t *trail) path() string {
	return filepath.Clean("/" + strings.Join(append(slices.Clone(t.done), t.rest...), "/"))
}

// certain reports whether path() can be classified by its form. It cannot while ".." remains, because /a/../b is not
// /b if a is a link.
func (t *trail) certain() bool { return !slices.Contains(t.rest, "..") }

// next advances until path() changes. It returns false at the end.
func (t *trail) next() (bool, error) {
	for len(t.rest) > 0 {
		c := t.rest[0]
		t.rest = t.rest[1:]
		switch c {
		case "", ".":
			continue
		case "..":
			if len(t.done) > 0 {
				t.done = t.done[:len(t.done)-1]
			}
			if t.certain() {
				return true, nil
			}
			continue
		}
		t.done = append(t.done, c)
		target, err := t.files.readLink("/" + strings.Join(t.done, "/"))
		if err != nil {
			return false, fmt.Errorf("cannot follow path %q: %w", t.start, pathReason(err))
		}
		if target == "" {
			continue
		}
		if t.links++; t.links > maxLinks {
			return false, fmt.Errorf("cannot follow path %q: more than %d symbolic links", t.start, maxLinks)
		}
		t.rest = append(strings.Split(target, "/"), t.rest...)
		t.done = t.done[:len(t.done)-1]
		if strings.HasPrefix(target, "/") {
			t.done = nil
		}
		return true, nil
	}
	return false, nil
}

// end returns the fully resolved path, which may not exist.
func (t *trail) end() (string, error) {
	for {
		more, err := t.next()
		if err != nil || !more {
			return t.path(), err
		}
	}
}

// readLink returns the target of a symbolic link, or "" if the path is missing or not a link.
func (r *Resolver) readLink(path string) (string, error) {
	target, err := withTimeout(&r.blocked, path, func() (string, error) { return os.Readlink(r.Root + path) })
	if missing(err) || errors.Is(err, unix.EINVAL) { // not a link
		return "", nil
	}
	return target, err
}

// missing reports whether err means that a file does not exist. That includes a path through a non-directory, such as
// /dev/vg/lv if /dev/vg is a file.
func missing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR)
}

// pathReason removes the unquoted path from an error.
func pathReason(err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		return path.Err
	}
	return err
}
