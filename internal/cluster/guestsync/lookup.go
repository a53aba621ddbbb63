package guestsync

import (
	"context"

	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
)

// Lookup returns a registered guest by name or UUID, as it was last read.
func (r *Registry) Lookup(guest string) (e registration.Entry, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.guests[guest]; g != nil && g.entry.Volume.VG != "" {
		return g.entry, true
	}
	for uuid, g := range r.guests {
		if g.entry.Name == guest && g.entry.Volume.VG != "" && (!found || uuid < e.UUID) {
			e, found = g.entry, true
		}
	}
	return e, found
}

// Registered is Lookup for a decision. A command that continues after a boot can precede the first scan, so until then, any
// listing of the guest's record counts, and so does this host's note.
func (r *Registry) Registered(guest string) bool {
	if _, found := r.Lookup(guest); found {
		return true
	}
	if r.complete.Load() || checkUUID(guest) != nil {
		return false
	}
	_, listed := r.engine.Catalog.CachedRecord(guest)
	return listed || r.notes.get(guest).VG != ""
}

// Members reads the records of the guests in keep-apart groups again, and returns the hosts that run them, by group.
func (r *Registry) Members(ctx context.Context) placement.Groups {
	groups := placement.Groups{}
	for _, e := range r.Entries() {
		if e.Policy().Apart == "" {
			continue
		}
		r.reread(ctx, e.UUID)
		if e = r.memory(e.UUID).entry; e.Guest != nil && e.Guest.Run.Open {
			groups.Put(e.Policy().Apart, e.Name, e.Guest.Run.Host.Name)
		}
	}
	return groups
}
