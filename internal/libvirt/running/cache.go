package running

import (
	"crypto/sha256"
	"maps"
	"slices"
)

// cachedStatus is a parsed status file. Every hook call reads all files, most of them unchanged, and parsing one takes a
// hundred times as long as computing its checksum.
type cachedStatus struct {
	sum   [sha256.Size]byte // of the document; its mtime and inode are unreliable
	guest Guest             // without the document
	err   error
}

// parsed is parseStatus with a cache.
func (o *Observer) parsed(name string, doc []byte) (Guest, error) {
	sum := sha256.Sum256(doc)
	o.mu.Lock()
	now, ok := o.cachedStatus[name]
	o.mu.Unlock()
	if !ok || now.sum != sum {
		now = cachedStatus{sum: sum}
		now.guest, now.err = parseStatus(doc)
		now.guest.XML = nil
		o.mu.Lock()
		o.cachedStatus[name] = now
		o.mu.Unlock()
	}
	now.guest.XML = doc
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
