package running

import (
	"bytes"
	"cmp"
	"path/filepath"
	"slices"

	"virtlvm/internal/base/dirstamp"
)

// ObserveGuest is Observe for a caller that asks only about the guests with a name or a UUID, either of which may be empty. The result
// can lack all others. It reads only the file and the process of a guest that runs as before, and nothing for one that is absent
// while no status file has been replaced.
func (o *Observer) ObserveGuest(name, uuid string) (Snapshot, error) {
	if s, isConfirmed := o.confirm(name, uuid); isConfirmed {
		return s, nil
	}
	return o.Observe()
}

// confirm returns the part of the last observation that concerns a guest, if that is certainly still true.
func (o *Observer) confirm(name, uuid string) (Snapshot, bool) {
	o.passes.Lock()
	defer o.passes.Unlock()
	isComplete := o.passes.err == nil && len(o.passes.last.Unknown) == 0
	if !isComplete {
		return Snapshot{}, false
	}

	s := Snapshot{ByUUID: map[string]Guest{}}
	isFound := false
	for _, g := range o.passes.last.ByUUID {
		if g.Name != name && g.UUID != uuid {
			continue
		}
		if !o.stillRuns(g) {
			return Snapshot{}, false
		}
		s.ByUUID[g.UUID] = g
		isFound = cmp.Or(name, g.Name) == g.Name && cmp.Or(uuid, g.UUID) == g.UUID
	}
	// The changes of other guests can make a guest appear, but cannot take a name or a UUID from one that still runs.
	return s, o.passes.dir.IsCurrent(o.dir) || (isFound && o.knowsAllFiles())
}

// knowsAllFiles reports whether each status file is that of a guest in the last observation. A new one could have the UUID of another.
func (o *Observer) knowsAllFiles() bool {
	entries, err := listTwice(o.dir)
	if err != nil {
		return false
	}
	known := make(map[string]bool, len(o.passes.last.ByUUID))
	for _, g := range o.passes.last.ByUUID {
		known[g.Name] = true
	}
	return !slices.ContainsFunc(entries, func(entry string) bool {
		name, isStatus := guestOfFile(entry)
		return isStatus && !known[name]
	})
}

// stillRuns reports whether a guest has the same status file and the same live process as before.
func (o *Observer) stillRuns(was Guest) bool {
	g, err := o.load(was.Name, filepath.Join(o.dir, was.Name+statusSuffix), dirstamp.Settled())
	if err != nil || was.Alive != Alive || !bytes.Equal(g.XML, was.XML) {
		return false
	}
	o.checkProcess(&g, was)
	return g.Alive == Alive && g.Start == was.Start
}
