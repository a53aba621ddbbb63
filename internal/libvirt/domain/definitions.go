package domain

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"virtlvm/internal/base/dirstamp"
)

// Definitions reads the persistent guests of libvirt's QEMU driver from its directory ("/etc/libvirt/qemu", one
// NAME.xml each) without calling libvirt. A missing directory means that there are none. A file that cannot be read
// or parsed yields a Domain with Err set. It is safe for concurrent use.
type Definitions struct {
	last atomic.Pointer[definitionListing]
}

// definitionListing is what a Read has found.
type definitionListing struct {
	stamp      dirstamp.Stamp
	parsed     map[fileVersion]*Domain
	files      map[string][]string // the names of the files, by the name and by the UUID of their guest
	unreadable []string
}

type fileVersion struct {
	inode   uint64
	changed int64
}

// Read parses only the files that have changed. The images of the disks are shared, and must not be modified.
func (c *Definitions) Read(dir string) ([]*Domain, error) {
	return c.read(dir, func(*Domain) bool { return true })
}

func (c *Definitions) read(dir string, selects func(*Domain) bool) ([]*Domain, error) {
	stamp := dirstamp.Take(dir)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot list the guest definitions: %w", err)
	}
	var all []*Domain
	next := &definitionListing{stamp: stamp, parsed: make(map[fileVersion]*Domain, len(entries)), files: map[string][]string{}}
	earlier := cmp.Or(c.last.Load(), next)
	settled := dirstamp.Settled()
	prefix := filepath.Clean(dir) + "/"
	for _, e := range entries {
		if e.IsDir() || !strings.HasSuffix(e.Name(), ".xml") {
			continue
		}
		d, version := earlier.load(prefix + e.Name())
		if d.Err == nil && version != (fileVersion{}) && version.changed < settled {
			next.parsed[version] = d
		}
		next.note(e.Name(), d)
		if selects(d) {
			all = appendCopy(all, d)
		}
	}
	c.last.Store(next)
	return all, nil
}

// Select is Read for a caller that needs only the guests with a name or a UUID, and the unreadable ones. While no file has been added,
// replaced or removed, which is how libvirt changes them, it examines only their files.
func (c *Definitions) Select(dir, name, uuid string) ([]*Domain, error) {
	last := c.last.Load()
	if last == nil || !last.stamp.IsCurrent(dir) {
		return c.read(dir, func(d *Domain) bool { return d.Err != nil || d.Name == name || d.UUID == uuid })
	}
	files := slices.Concat(last.files[name], last.files[uuid], last.unreadable)
	slices.Sort(files)
	var all []*Domain
	for _, file := range slices.Compact(files) {
		d, _ := last.load(filepath.Join(dir, file))
		all = appendCopy(all, d)
	}
	return all, nil
}

// load returns the definition in a file, and the version of that file if it is known.
func (l *definitionListing) load(path string) (*Domain, fileVersion) {
	var st syscall.Stat_t
	if syscall.Stat(path, &st) != nil {
		return readDefinition(path), fileVersion{}
	}
	version := fileVersion{st.Ino, st.Ctim.Nano()}
	if d := l.parsed[version]; d != nil {
		return d, version
	}
	return readDefinition(path), version
}

func (l *definitionListing) note(file string, d *Domain) {
	switch {
	case l.stamp == dirstamp.Stamp{}: // Select cannot use it
	case d.Err != nil:
		l.unreadable = append(l.unreadable, file)
	default:
		l.files[d.Name] = append(l.files[d.Name], file)
		l.files[d.UUID] = append(l.files[d.UUID], file)
	}
}

// appendCopy appends a definition that the caller may change.
func appendCopy(all []*Domain, d *Domain) []*Domain {
	if errors.Is(d.Err, fs.ErrNotExist) { // the guest was just undefined
		return all
	}
	own := *d
	own.Disks = slices.Clone(d.Disks)
	return append(all, &own)
}

func readDefinition(path string) *Domain {
	name := strings.TrimSuffix(filepath.Base(path), ".xml")
	doc, err := os.ReadFile(path)
	if err != nil {
		return &Domain{Name: name, Err: fmt.Errorf("cannot read the definition %s: %w", path, pathReason(err))}
	}
	d, err := ParseCached(doc) // a file that has just changed is read again and again
	if err != nil {
		text := string(doc)
		return &Domain{Name: name, Err: fmt.Errorf("cannot read the definition %s: %w", path, err), text: &text}
	}
	return d
}
