package running

import (
	"bytes"
	"maps"
	"slices"
)

// cachedStatus is a parsed status file. Every hook call reads all files, most of them unchanged, and parsing one takes a
// hundred times as long as comparing it. Its mtime and inode are unreliable.
type cachedStatus struct {
	guest Guest // with the document
	err   error
}

// parsed is parseStatus with a cache.
func (o *Observer) parsed(name string, doc []byte) (Guest, error) {
	o.mu.Lock()
	now, ok := o.cachedStatus[name]
	o.mu.Unlock()
	if !ok || !bytes.Equal(now.guest.XML, doc) {
		now.guest, now.err = parseStatus(doc)
		now.guest.XML = slices.Clip(doc)
		o.mu.Lock()
		o.cachedStatus[name] = now
		o.mu.Unlock()
	}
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
