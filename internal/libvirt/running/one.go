package running

import (
	"bytes"
	"path/filepath"
)

// ObserveGuest is Observe for a caller that asks only about the guests with a name or a UUID, either of which may be empty. The result
// can lack all others. While no status file has been replaced, it reads only the file and the process of such a guest.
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
	if !isComplete || !o.passes.dir.IsCurrent(o.dir) {
		return Snapshot{}, false
	}

	s := Snapshot{ByUUID: map[string]Guest{}}
	for _, g := range o.passes.last.ByUUID {
		if g.Name != name && g.UUID != uuid {
			continue
		}
		if !o.stillRuns(g) {
			return Snapshot{}, false
		}
		s.ByUUID[g.UUID] = g
	}
	return s, true
}

// stillRuns reports whether a guest has the same status file and the same live process as before.
func (o *Observer) stillRuns(was Guest) bool {
	doc, err := readStatus(filepath.Join(o.dir, was.Name+statusSuffix))
	if err != nil || was.Alive != Alive || !bytes.Equal(doc, was.XML) {
		return false
	}
	g, err := o.parsed(was.Name, doc)
	if err != nil {
		return false
	}
	o.checkProcess(&g, was)
	return g.Alive == Alive && g.Start == was.Start
}
