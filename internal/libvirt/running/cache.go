package running

import (
	"bytes"
	"maps"
	"slices"

	"golang.org/x/sys/unix"
)

// cachedStatus is a parsed status file. Every hook call reads all files, most of them unchanged, and parsing one takes a
// hundred times as long as comparing it.
type cachedStatus struct {
	guest Guest // with the document
	err   error
	// version is that of the file with the document. It is zero if the file could have changed again without getting another.
	version fileVersion
}

type fileVersion struct {
	inode   uint64
	changed int64 // ctime in nanoseconds
}

// load is readStatus and parseStatus. It does not read a file that is certainly the same as before.
func (o *Observer) load(name, path string, settled int64) (Guest, error) {
	var version fileVersion
	var st unix.Stat_t
	if unix.Lstat(path, &st) == nil && st.Ctim.Nano() < settled {
		version = fileVersion{st.Ino, st.Ctim.Nano()}
	}
	o.mu.Lock()
	known := o.cachedStatus[name]
	o.mu.Unlock()
	if version != (fileVersion{}) && version == known.version {
		return known.guest, known.err
	}

	doc, err := readStatus(path)
	if err != nil {
		return Guest{}, err
	}
	return o.parsed(name, doc, version)
}

// parsed is parseStatus with a cache. version is that of the file before it was read.
func (o *Observer) parsed(name string, doc []byte, version fileVersion) (Guest, error) {
	o.mu.Lock()
	now, ok := o.cachedStatus[name]
	o.mu.Unlock()
	if !ok || !bytes.Equal(now.guest.XML, doc) {
		now.guest, now.err = parseStatus(doc)
		now.guest.XML = slices.Clip(doc)
	}
	now.version = version
	o.mu.Lock()
	defer o.mu.Unlock()
	o.cachedStatus[name] = now
	return now.guest, now.err
}

// forget evicts all guests except the given ones, which must be sorted.
func (o *Observer) forget(names []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.cachedStatus, func(name string, _ cachedStatus) bool {
		_, found := slices.BinarySearch(names, name)
		return !found
	})
}
