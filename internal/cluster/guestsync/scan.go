package guestsync

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/inventory"
)

// Scan lists the records in VGs and reads those that have changed. It reports whether it could list them all.
func (r *Registry) Scan(ctx context.Context, vgs ...string) (complete bool) {
	return r.scanFor(ctx, everyRecord, vgs...)
}

// scanFor is Scan, but of the records that it has read before, it looks only at the selected ones.
func (r *Registry) scanFor(ctx context.Context, selects selection, vgs ...string) (complete bool) {
	ctx = view.ForDecision(ctx)
	complete = true
	for _, vg := range vgs {
		known := r.knownIn(vg)
		err := r.scan(view.Ensure(ctx), vg, known, selects)
		if err != nil {
			complete = false
		}
		if len(known) == 0 {
			err = nil // the engine reports an unusable VG
		}
		r.engine.Health.Set(topicScan+vg, alarm.Records.If(err, alarm.About{VG: vg}))
	}

	r.forgetDisplaced()
	r.scans.Add(1)
	r.kicked.Set()
	return complete
}

// knownIn returns the guests that this host believes to be registered in a VG, by its notes or by its memory.
func (r *Registry) knownIn(vg string) []string {
	var uuids []string
	notedVGs := r.notes.all()
	for uuid, notedVG := range notedVGs {
		if notedVG == vg {
			uuids = append(uuids, uuid)
		}
	}
	for _, entry := range r.Entries() {
		if entry.Volume.VG == vg && notedVGs[entry.UUID] != vg {
			uuids = append(uuids, entry.UUID)
		}
	}
	return uuids
}

// scan lists and reads the records in a VG. Of the known guests, it traces those whose records have left the VG.
func (r *Registry) scan(ctx context.Context, vg string, known []string, selects selection) error {
	forgetsBefore := r.forgets.Load()
	listing, err := r.listLocked(ctx, vg, known)
	if err != nil {
		return err
	}

	r.lookForRenewals(ctx, vg, known)
	r.retireDisplaced(ctx, listing)

	// While a move is incomplete, a missing record proves nothing, so no guest is traced or forgotten. The records that
	// were found are read in spite of traceErr.
	found, traceErr := r.findRecords(ctx, listing)
	if traceErr == nil {
		traceErr = r.traceMissing(ctx, vg, known, found)
	}

	if len(found) > 0 {
		if err := r.rememberRecords(ctx, vg, found, forgetsBefore); err != nil {
			return err
		}
		if err := r.rereadAll(ctx, r.selected(vg, selects)); err != nil {
			return err
		}
	}
	return traceErr
}

// listLocked lists a VG under its lock. It rejoins the lockspace if a known protected guest needs that.
func (r *Registry) listLocked(ctx context.Context, vg string, known []string) (*inventory.Listing, error) {
	listing, err := r.engine.Catalog.List(ctx, vg)
	if err != nil {
		return nil, err
	}

	// The supervisor rejoins a dropped lockspace only for records that this daemon has read, and it needs one to read them.
	protectedButUnread := func(uuid string) bool { return r.notes.get(uuid).Protected && r.memory(uuid).entry.Guest == nil }
	if listing != nil && listing.Unlocked && slices.ContainsFunc(known, protectedButUnread) {
		if err := r.Rejoin(ctx, vg); err != nil {
			return nil, err
		}
		view.Refresh(ctx)
		listing, err = r.engine.Catalog.List(ctx, vg)
		if err != nil {
			return nil, err
		}
	}

	if listing == nil || listing.Unlocked {
		return nil, undetermined("it is not visible, or its lockspace is not started")
	}
	return listing, nil
}

// findRecords returns the current records of the registered guests in a listing, by UUID. It completes the move of a
// superseded one. If that fails, it returns the error together with all that it has found.
func (r *Registry) findRecords(ctx context.Context, listing *inventory.Listing) (found map[string]model.Volume, moveErr error) {
	found = map[string]model.Volume{}
	for _, volume := range listing.ByName {
		uuid, tagged := volume.HasTagOf(model.TagRecord)
		isRecord := tagged && volume.LV == model.RecordLV(uuid) && !r.engine.Catalog.Displaced(volume)
		deletedHere := volume.HasTag(model.TagDeleted + r.engine.Host)
		if !isRecord || !volume.HasTag(model.TagRegistered) || deletedHere {
			continue
		}

		if !volume.Retired() {
			found[uuid] = volume
			continue
		}
		if _, err := r.records.Successor(ctx, volume); err != nil {
			moveErr = err
		}
	}
	return found, moveErr
}

// traceMissing traces the known guests whose records were not found in a VG.
func (r *Registry) traceMissing(ctx context.Context, vg string, known []string, found map[string]model.Volume) error {
	for _, uuid := range known {
		if _, stillHere := found[uuid]; stillHere {
			continue
		}
		if err := r.traceRecord(ctx, uuid, vg); err != nil {
			return err
		}
	}
	return nil
}

// rememberRecords puts the records that a listing has found into the guests' memory. forgetsBefore is the value of
// Registry.forgets before that listing.
func (r *Registry) rememberRecords(ctx context.Context, vg string, found map[string]model.Volume, forgetsBefore uint64) error {
	segments, err := r.engine.Catalog.Segments(ctx, vg)
	if err != nil {
		return err
	}

	// Refreshing the cached host table and watchdog state keeps starts from having to ask.
	_, err = r.hosts.table(ctx, vg, retryPause)
	tolerate.Log(ctx, "read the hosts of a lockspace", err)
	r.hosts.hasWatchdog(ctx, retryPause)
	self, _ := r.hosts.self(ctx, vg) //nolint:errcheck // reconcile reports an error

	for uuid, volume := range found {
		r.withGuest(uuid, func(g *guestMemory) {
			predatesEnding := g.forgotten > forgetsBefore
			predatesMove := g.entry.Volume.CopyOf(volume)
			if predatesEnding || predatesMove {
				return
			}

			sameRecord := g.entry.Volume.ID == volume.ID || volume.CopyOf(g.entry.Volume)
			if !sameRecord {
				g.entry = registration.Entry{UUID: uuid}
			}
			g.entry.Volume = volume
			g.segments = segments[volume.LV]

			if g.entry.Guest != nil && r.needsReview(g.entry.Guest.Run, self) {
				g.checked = situation{}
			}
		})
	}
	return nil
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
		uuids = r.selected(vg, everyRecord)
	}
	return r.rereadAll(ctx, uuids)
}

func (r *Registry) rereadAll(ctx context.Context, uuids []string) error {
	return env.ReadEach(len(uuids), func(i int) error {
		r.reread(ctx, uuids[i])
		if err := r.memory(uuids[i]).entry.Err; errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		return nil
	})
}

// reread reads a listed record if it has changed, or if its last read has failed. An error becomes part of the guest's entry.
func (r *Registry) reread(ctx context.Context, uuid string) {
	known := r.memory(uuid)
	if !isListed(known.entry) {
		return
	}

	generation := known.entry.Generation
	if known.entry.Err != nil {
		generation = 0
	}
	rec, err := r.records.ReadChanged(ctx, known.entry.Volume, known.segments, generation)
	err = r.explainUnread(ctx, uuid, err)
	hasChanged := err == nil && rec.Sections != nil
	if hasChanged {
		err = r.adoptUnlessForgotten(uuid, rec, known.forgotten)
	}

	r.withGuest(uuid, func(g *guestMemory) {
		g.entry.Err = err
		g.entry.Name = cmp.Or(g.entry.Name, rec.Name) // the header may name a guest whose registration is unreadable
	})
}

// Rescan reads all records again, and applies the notices and the ended registrations that this host has missed.
func (r *Registry) Rescan(ctx context.Context) { r.rescan(ctx, everyRecord) }

// RescanFor is Rescan for a caller that needs only the guests with a name or a UUID.
func (r *Registry) RescanFor(ctx context.Context, guest string) { r.rescan(ctx, recordOf(guest)) }

func (r *Registry) rescan(ctx context.Context, selects selection) {
	ctx = view.ForDecision(ctx)
	r.complete.Store(r.scanFor(ctx, selects, r.engine.Scope.KnownVGs()...))
	r.applyNotices(ctx)
	r.applyEndings(ctx)
}

// Discover lists the records if that has not succeeded yet, as after a boot. It fails rather than let guests that this
// host knows to be registered go missing from a listing.
func (r *Registry) Discover(ctx context.Context) error {
	if err := r.engine.Signals.AwaitReady(ctx); err != nil {
		return err
	}
	if r.complete.Load() {
		return nil
	}

	r.Rescan(ctx)
	for uuid, vg := range r.notes.all() {
		problem := r.engine.Health.Problem(topicScan + vg)
		if problem != "" && !isListed(r.memory(uuid).entry) {
			return undetermined("%s; try again, or ask another host with --host", problem)
		}
	}
	return nil
}
