package guestsync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// files reads this host's copies of definitions and state.
type files struct {
	dir      string
	all      func() ([]*domain.Domain, error)
	saved    string // directory of managed-save images
	resolver *domain.Resolver
	host     string

	mu      sync.Mutex
	watched map[string][]string // paths by guest UUID
}

// localCopy is this host's copy of a guest. It is zero if the guest is not defined here.
type localCopy struct {
	domain     *domain.Domain
	definition registration.Definition
	changed    time.Time // ctime of the definition's file
	state      []gueststate.Location
}

// read finds a guest's definition, which usually has the given name.
func (f *files) read(uuid, name string) (localCopy, error) {
	c, err := f.readFile(name)
	if err != nil || c.domain.UUID != uuid {
		if c, err = f.search(uuid, name); err != nil {
			return c, err
		}
	}
	paths := []string{f.path(name)}
	if c.domain != nil {
		c.state, paths[0] = gueststate.Locations(c.domain, f.resolver), f.path(c.domain.Name)
		paths = append(paths, f.imagePath(c.domain.Name))
	}
	if o, _ := domain.ReadOutline([]byte(c.definition.XML)); !o.UEFI { //nolint:errcheck // it has been parsed before
		c.state = slices.DeleteFunc(c.state, func(l gueststate.Location) bool { return l.Implicit })
	}
	for _, l := range c.state {
		paths = append(paths, f.resolver.Root+l.Path)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.watched == nil {
		f.watched = map[string][]string{}
	}
	f.watched[uuid] = paths
	return c, nil
}

func (f *files) search(uuid, name string) (localCopy, error) {
	here := lookup.Host{Name: f.host, Definitions: f.all}
	d, err := here.Definition(name, uuid)
	if d == nil {
		return localCopy{}, err
	}
	return f.readFile(d.Name)
}

func (f *files) path(name string) string { return filepath.Join(f.dir, filepath.Base(name+".xml")) }

const imageSuffix = ".save"

func (f *files) imagePath(name string) string {
	return filepath.Join(f.saved, filepath.Base(name+imageSuffix))
}

func (f *files) readFile(name string) (c localCopy, err error) {
	info, err := os.Stat(f.path(name))
	if err != nil {
		return c, err
	}
	text, err := os.ReadFile(f.path(name))
	if err != nil {
		return c, err
	}
	c.definition = registration.NewDefinition(text, f.host, info.ModTime())
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		c.changed = time.Unix(st.Ctim.Unix())
	}
	c.domain, err = domain.Parse(text)
	return c, err
}

// capture reads state that QEMU or swtpm may be writing, and flushes it to the local disk. The local copy is then
// never older than the record, even after a power failure.
func (f *files) capture(l gueststate.Location) (item gueststate.Item, err error) {
	const attempts = 5
	path := f.resolver.Root + l.Path
	for range attempts {
		before := fingerprint(path)
		if item, err = gueststate.Capture(path); fingerprint(path) != before {
			continue
		}
		if err == nil && item.Exists() {
			err = gueststate.Sync(path)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return item, err
		}
	}
	return item, undetermined("cannot read %s: it keeps changing", l.Path)
}

// fingerprint changes when the definition or the state of a guest does.
func (f *files) fingerprint(uuid string) string {
	f.mu.Lock()
	paths := f.watched[uuid]
	f.mu.Unlock()
	return fingerprint(paths...)
}

// hasState reports whether a guest keeps state in files, which change without a trace in libvirt's directories.
func (f *files) hasState(uuid string) bool {
	const definitionAndImage = 2
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.watched[uuid]) > definitionAndImage
}

// directories changes when libvirt writes any definition or managed-save image.
func (f *files) directories() string { return stamp(os.Stat(f.dir)) + stamp(os.Stat(f.saved)) }

func fingerprint(paths ...string) string {
	var b strings.Builder
	for _, path := range paths {
		info, err := os.Stat(path)
		if b.WriteString(stamp(info, err)); err != nil || !info.IsDir() {
			continue
		}
		//nolint:errcheck // the errors are part of the fingerprint
		_ = filepath.Walk(path+"/", func(_ string, info fs.FileInfo, err error) error {
			b.WriteString(stamp(info, err))
			return nil
		})
	}
	return b.String()
}

// stamp identifies the version of a file. A missing file is a version too.
func stamp(info fs.FileInfo, err error) string {
	if err != nil {
		return "\n"
	}
	st, _ := info.Sys().(*syscall.Stat_t)
	return fmt.Sprintln(st.Ino, st.Size, st.Ctim.Nano())
}
