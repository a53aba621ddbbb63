package guestsync

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
)

// Scan lists the records in VGs and reads those that have changed. It reports whether it could list them all.
func (r *Registry) Scan(ctx context.Context, vgs ...string) (complete bool) {
	complete = true
	for _, vg := range vgs {
		known := r.knownIn(vg)
		err := r.scan(ctx, vg, known)
		if complete = complete && err == nil; len(known) == 0 {
			err = nil // the engine reports an unusable VG
		}
		r.engine.Health.Set(topicScan+vg, alarm.Records.If(err, alarm.About{VG: vg}))
	}
	r.scans.Add(1)
	r.kicked.Set()
	return complete
}

// knownIn returns the guests that this host believes to be registered in a VG.
func (r *Registry) knownIn(vg string) (uuids []string) {
	noted := r.notes.all()
	for uuid, in := range noted {
		if in == vg {
			uuids = append(uuids, uuid)
		}
	}
	for _, e := range r.Entries() {
		if e.Volume.VG == vg && noted[e.UUID] != vg {
			uuids = append(uuids, e.UUID)
		}
	}
	return uuids
}

func (r *Registry) scan(ctx context.Context, vg string, known []string) error {
	purges := r.purges.Load()
	inv, err := r.engine.Catalog.List(ctx, vg)
	if err != nil {
		return err
	}
	// The supervisor rejoins a dropped lockspace only for records that this daemon has read, and it needs one to read them.
	unread := func(uuid string) bool { return r.notes.get(uuid).Protected && r.memory(uuid).entry.Guest == nil }
	if inv != nil && inv.Unlocked && slices.ContainsFunc(known, unread) {
		if err = r.Rejoin(ctx, vg); err == nil {
			inv, err = r.engine.Catalog.List(ctx, vg)
		}
		if err != nil {
			return err
		}
	}
	if inv == nil || inv.Unlocked {
		return undetermined("it is not visible, or its lockspace is not started")
	}
	var unfollowed error
	found := map[string]model.Volume{}
	for _, v := range inv.ByName {
		if uuid, ok := v.HasTagOf(model.TagRecord); ok && v.HasTag(model.TagRegistered) && v.LV == model.RecordLV(uuid) && !v.HasTag(model.TagDeleted+r.engine.Host) {
			if !v.Retired() {
				found[uuid] = v
			} else if _, err := r.records.Successor(ctx, v); err != nil {
				unfollowed = err
			}
		}
	}
	for _, uuid := range known {
		if _, still := found[uuid]; !still && unfollowed == nil {
			unfollowed = r.followRecord(ctx, uuid, vg)
		}
	}
	if len(found) == 0 {
		return unfollowed
	}
	segments, err := r.engine.Catalog.Segments(ctx, vg)
	if err != nil {
		return err
	}
	_, failure := r.hosts.table(ctx, vg, retryPause)
	tolerate.Log(ctx, "read the hosts of a lockspace", failure) // keeps starts from having to ask
	r.hosts.hasWatchdog(ctx, retryPause)
	self, _ := r.hosts.self(ctx, vg) //nolint:errcheck // reconcile reports an error
	for uuid, v := range found {
		r.withGuest(uuid, func(g *guestMemory) {
			if g.purged > purges { // the listing predates its deletion
				return
			}
			if g.entry.Volume.CopyOf(v) { // the listing predates its move
				return
			}
			if g.entry.Volume.ID != v.ID && !v.CopyOf(g.entry.Volume) {
				g.entry = registration.Entry{UUID: uuid}
			}
			g.entry.Volume, g.segments = v, segments[v.LV]
			if g.entry.Guest != nil && r.needsReview(g.entry.Guest.Run, self) {
				g.checked = situation{}
			}
		})
	}
	return cmp.Or(r.Reread(ctx, vg), unfollowed)
}

// needsReview reports whether a run on this host can change with time, or with the state of the host.
func (r *Registry) needsReview(run registration.Run, self registration.Host) bool {
	if !run.Open || run.Host.Name != r.engine.Host {
		return false
	}
	return run.Host != self || len(run.Attempts) > 0 || !run.Wanted
}

// Reread reads the given records, or else all known ones of a VG, without running LVM. It gives up if the storage does not
// respond.
func (r *Registry) Reread(ctx context.Context, vg string, uuids ...string) error {
	if len(uuids) == 0 {
		for _, e := range r.Entries() {
			if e.Volume.VG == vg {
				uuids = append(uuids, e.UUID)
			}
		}
	}
	for _, uuid := range uuids {
		r.reread(ctx, uuid)
		if err := r.memory(uuid).entry.Err; errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
	return nil
}

func (r *Registry) reread(ctx context.Context, uuid string) {
	m := r.memory(uuid)
	if m.entry.Volume.VG == "" {
		return
	}
	known := m.entry.Generation
	if m.entry.Err != nil {
		known = 0
	}
	rec, err := r.records.ReadChanged(ctx, m.entry.Volume, m.segments, known)
	if err == nil && rec.Sections != nil {
		err = r.adopt(uuid, rec)
	}
	r.withGuest(uuid, func(g *guestMemory) { g.entry.Err, g.entry.Name = err, cmp.Or(g.entry.Name, rec.Name) })
}

// Rescan reads all records again.
func (r *Registry) Rescan(ctx context.Context) {
	r.complete.Store(r.Scan(ctx, r.engine.Scope.KnownVGs()...))
	r.followNotices(ctx)
	r.followEndings(ctx)
}

// Discover lists the records if that has not succeeded yet, as after a boot. It fails rather than let guests that this
// host knows to be registered go missing from a listing.
func (r *Registry) Discover(ctx context.Context) error {
	if err := r.engine.Signals.AwaitReady(ctx); err != nil || r.complete.Load() {
		return err
	}
	r.Rescan(ctx)
	for uuid, vg := range r.notes.all() {
		if problem := r.engine.Health.Problem(topicScan + vg); problem != "" && r.memory(uuid).entry.Volume.VG == "" {
			return undetermined("%s; try again, or ask another host with --host", problem)
		}
	}
	return nil
}
