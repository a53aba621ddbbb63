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

	"virtlvm/internal/base/memo"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// files reads this host's copies of definitions and state.
type files struct {
	dir      string // of the definitions
	defined  lookup.Host
	saved    string // directory of managed-save images
	resolver *domain.Resolver
	host     string
	outlines memo.Cache[domain.Outline]

	mu      sync.Mutex
	watched map[string][]string // by guest UUID: the paths of its definition, managed-save image and state
}

// localCopy is this host's copy of a guest. It is zero if the guest is not defined here.
type localCopy struct {
	domain     *domain.Domain
	definition registration.Definition
	changed    time.Time // ctime of the definition's file
	state      []gueststate.Location
}

// read finds a guest's definition, which usually has the given name, and the locations of its state. Their paths are
// watched from then on.
func (f *files) read(uuid, name string) (localCopy, error) {
	local, err := f.readFile(name)
	if err != nil || local.domain.UUID != uuid {
		local, err = f.search(uuid, name)
		if err != nil {
			return local, err
		}
	}
	if local.domain == nil {
		f.watch(uuid, []string{f.path(name)})
		return local, nil
	}

	local.state = gueststate.Locations(local.domain, f.resolver)
	outline, _ := f.outlines.Parse([]byte(local.definition.XML), domain.ReadOutline) //nolint:errcheck // it has been parsed before
	if !outline.UEFI {
		local.state = slices.DeleteFunc(local.state, func(l gueststate.Location) bool { return l.Implicit })
	}

	paths := []string{f.path(local.domain.Name), f.imagePath(local.domain.Name)}
	for _, location := range local.state {
		paths = append(paths, f.resolver.Root+location.Path)
	}
	f.watch(uuid, paths)
	return local, nil
}

// watch sets the paths that make up the fingerprint of a guest.
func (f *files) watch(uuid string, paths []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.watched == nil {
		f.watched = map[string][]string{}
	}
	f.watched[uuid] = paths
}

// search looks for a guest among all definitions. Like readFile, it does not locate the state.
func (f *files) search(uuid, name string) (localCopy, error) {
	dom, err := f.defined.Definition(name, uuid)
	if dom == nil {
		return localCopy{}, err
	}
	return f.readFile(dom.Name)
}

// path returns the file of the definition with a name.
func (f *files) path(name string) string { return filepath.Join(f.dir, filepath.Base(name+".xml")) }

const imageSuffix = ".save"

// imagePath returns the file of the managed-save image of the guest with a name.
func (f *files) imagePath(name string) string {
	return filepath.Join(f.saved, filepath.Base(name+imageSuffix))
}

// readFile reads the definition with a name, whichever guest it belongs to.
func (f *files) readFile(name string) (localCopy, error) {
	info, err := os.Stat(f.path(name))
	if err != nil {
		return localCopy{}, err
	}
	text, err := os.ReadFile(f.path(name))
	if err != nil {
		return localCopy{}, err
	}

	local := localCopy{definition: registration.NewDefinition(text, f.host, info.ModTime())}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		local.changed = time.Unix(stat.Ctim.Unix())
	}
	local.domain, err = domain.ParseCached(text)
	return local, err
}

// capture reads state that QEMU or swtpm may be writing, and flushes it to the local disk. The local copy is then
// never older than the record, even after a power failure.
func (f *files) capture(location gueststate.Location) (item gueststate.Item, err error) {
	const attempts = 5
	path := f.resolver.Root + location.Path

	for range attempts {
		before := fingerprint(path)
		item, err = gueststate.Capture(path)
		if fingerprint(path) != before {
			continue
		}
		if err == nil && item.Exists() {
			err = gueststate.Sync(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // a file has vanished meanwhile
			continue
		}
		return item, err
	}
	return item, undetermined("cannot read %s: it keeps changing", location.Path)
}

// fingerprint returns a text that changes when the definition or the state of a guest does.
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

// directories returns a fingerprint that changes when libvirt writes any definition or managed-save image.
func (f *files) directories() string { return stamp(os.Stat(f.dir)) + stamp(os.Stat(f.saved)) }

// fingerprint returns a text that changes when one of the files does, or anything in one of the directories.
func fingerprint(paths ...string) string {
	var b strings.Builder
	for _, path := range paths {
		info, err := os.Stat(path)
		b.WriteString(stamp(info, err))
		if err != nil || !info.IsDir() {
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
