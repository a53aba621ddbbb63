package guestsync

import (
	"context"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/san/lease"
)

// Lookup returns a registered guest by name or UUID, as it was last read. Of several guests with the same name, it
// returns the one with the lowest UUID.
func (r *Registry) Lookup(guest string) (entry registration.Entry, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if g := r.guests[guest]; g != nil && isListed(g.entry) {
		return g.entry, true
	}
	for uuid, g := range r.guests {
		if g.entry.Name != guest || !isListed(g.entry) {
			continue
		}
		if !found || uuid < entry.UUID {
			entry = g.entry
			found = true
		}
	}
	return entry, found
}

// Registered reports whether a guest, given by name or UUID, is registered. Unlike Lookup, it is fit for a decision: a
// command that continues after a boot can precede the first scan, so until then, any listing of the guest's
// record counts, and so does this host's note.
func (r *Registry) Registered(guest string) bool {
	if _, found := r.Lookup(guest); found {
		return true
	}
	if r.complete.Load() || statesync.CheckUUID(guest) != nil {
		return false
	}
	_, listed := r.engine.Catalog.CachedRecord(guest)
	return listed || r.notes.has(guest)
}

// Members reads the records of the guests in groups again, and returns where the guests with placement rules run.
func (r *Registry) Members(ctx context.Context) placement.Layout {
	tables := map[string]map[int]lease.Host{}
	for _, known := range r.Entries() {
		if !known.Rules().HasGroup() {
			continue
		}
		r.reread(ctx, known.UUID)

		vg := known.Volume.VG
		if _, isRead := tables[vg]; !isRead {
			table, err := r.Hosts(ctx, vg)
			tolerate.Log(ctx, "read the hosts of a lockspace", err) // no host then counts as failed
			tables[vg] = table
		}
	}
	return placement.LayoutOf(r.Entries(), func(e registration.Entry) string {
		return placement.SurvivingHost(e.Guest.Run, tables[e.Volume.VG])
	})
}
