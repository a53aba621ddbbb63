package guestfiles

import (
	"io"
	"path"
	"strings"
	"syscall"

	"virtlvm/internal/backup/guestfs"
)

// maxLinks is the number of symbolic links that Linux follows in one path.
const maxLinks = 40

// bound shows directories of an appliance in other places, like the bind mounts that libguestfs lacks. Except for Resolve, its
// methods take paths whose directories are no links.
type bound struct {
	Appliance
	binds map[string]string // the appliance's directories by the guest's, which include "/"
}

// actual returns the appliance's path for one of the guest.
func (b bound) actual(name string) string {
	name = path.Join("/", name)
	dir := name
	for b.binds[dir] == "" {
		dir = path.Dir(dir)
	}
	return path.Join(b.binds[dir], strings.TrimPrefix(name, dir))
}

// Resolve follows the links itself, because their targets are paths of the guest.
func (b bound) Resolve(name string) (string, error) {
	resolved := "/"
	rest := strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		next := path.Join(resolved, rest[0])
		rest = rest[1:]
		stat, err := b.Stat(next)
		if err != nil {
			return "", err
		}
		if stat.Mode&syscall.S_IFMT != syscall.S_IFLNK {
			resolved = next
			continue
		}

		links++
		if links > maxLinks {
			return "", syscall.ELOOP
		}
		target, err := b.Target(next)
		if err != nil {
			return "", err
		}
		if path.IsAbs(target) {
			resolved = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return resolved, nil
}

func (b bound) Mount(device, dir string) error         { return b.Appliance.Mount(device, b.actual(dir)) }
func (b bound) Stat(name string) (guestfs.Stat, error) { return b.Appliance.Stat(b.actual(name)) }
func (b bound) Names(dir string) ([]string, error)     { return b.Appliance.Names(b.actual(dir)) }
func (b bound) Target(name string) (string, error)     { return b.Appliance.Target(b.actual(name)) }

func (b bound) Stats(dir string, names []string) ([]guestfs.Stat, error) {
	return b.Appliance.Stats(b.actual(dir), names)
}

func (b bound) Attributes(name string) (map[string]string, error) {
	return b.Appliance.Attributes(b.actual(name))
}

func (b bound) Download(name string, to io.Writer) error {
	return b.Appliance.Download(b.actual(name), to)
}
