package guestsync

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/domain"
)

// The update of a record.
//
// Steps:
//  1. Take the guest's turn, and make sure that the record is locked exclusively: by the guest if it is here, and
//     otherwise for the duration of the update.
//  2. Read the record, and apply the change to a draft.
//  3. If the change replaces the definition, keep the previous one on this host.
//  4. Save the record, if it has changed.
//  5. Remember the new generation. If other hosts act on what has changed, have them told.
//  6. If the change has stored parts of this host's copy, the caller notes that with noteAgreement.
//
// Commit point: the first of the two header writes of record.Writer.Save, in step 4.
//
// After a crash: before the commit point, the record has its previous content. An edit, new state or the noted end of a
// run is still on this host, and its reconciliation stores it; a command repeats its own change. After the commit point,
// the other hosts read the new generation at their next scan. This host's copy then equals the record, so its
// reconciliation makes up for step 6. It also releases a lock that a crashed daemon has acquired in step 1.

// recordDraft is a record that is being read or changed.
type recordDraft struct {
	*registration.Guest
	uuid     string
	volume   model.Volume
	sections registration.Sections
}

// registryWork identifies the registry's own operations on a guest's record to the engine.
func registryWork(uuid string) activation.Owner {
	return activation.Owner{Key: model.RegistryKey(uuid), Guest: uuid}
}

// recordHold returns the guest's own hold on its record. A hold on a volume from which the record has moved does not count.
func (r *Registry) recordHold(uuid string) (model.Hold, bool) {
	current, _ := r.engine.Catalog.CachedRecord(uuid)
	for _, h := range r.engine.Holds.HoldsBy(uuid) {
		movedAway := current.CopyOf(model.Volume{ID: h.Volume})
		if h.IsRecord() && h.Phase != model.PhaseEnding && !movedAway {
			return h, true
		}
	}
	return model.Hold{}, false
}

// volumeOf completes a hold with the metadata that growing the record needs.
func (r *Registry) volumeOf(h model.Hold) model.Volume {
	if v, ok := r.engine.Catalog.CachedRecord(h.Owner); ok && v.ID == h.Volume {
		return v
	}
	return h.Target()
}

// lockedUpdate changes a record under the guest's lock or, if the guest is not here, under one that it acquires for
// the moment. The caller has the guest's turn.
func (r *Registry) lockedUpdate(ctx context.Context, uuid string, change func(*recordDraft) error) error {
	if guestHold, held := r.recordHold(uuid); held {
		return r.updateUnderHold(ctx, uuid, guestHold, change)
	}
	return r.acquireAndUpdate(ctx, uuid, change)
}

// updateUnderHold changes a record that its guest holds, after verifying that the lock is exclusive.
func (r *Registry) updateUnderHold(ctx context.Context, uuid string, guestHold model.Hold, change func(*recordDraft) error) error {
	volume := r.volumeOf(guestHold)
	state, err := r.engine.Observer.StateOf(ctx, volume)
	if err != nil {
		return err
	}
	if guestHold.Phase != model.PhaseHeld || !state.Is(model.ModeEX) {
		return inUse("the record %s is not locked exclusively on %s, as happens during a migration; try again", volume.Name(), r.engine.Host)
	}
	return r.updateRecord(ctx, uuid, volume, change)
}

// acquireAndUpdate locks a record, changes it and releases it.
func (r *Registry) acquireAndUpdate(ctx context.Context, uuid string, change func(*recordDraft) error) error {
	entry := r.memory(uuid).entry
	if !isListed(entry) {
		return notRegistered()
	}

	// Checking first spares the holder the request to release the volume.
	work := registryWork(uuid)
	if err := r.engine.Commands.Free(ctx, work, entry.Volume, model.RoleMirror); err != nil {
		return err
	}
	defer r.releaseRecord(ctx, uuid)
	volume, err := r.engine.Commands.Acquire(ctx, work, entry.Volume.Name(), model.RoleMirror)
	if err != nil {
		return err
	}
	if !volume.HasTag(model.TagRegistered) {
		return notRegistered()
	}
	return r.updateRecord(ctx, uuid, volume, change)
}

// releaseRecord ends the registry's own hold on a record, including one that a previous daemon has left.
func (r *Registry) releaseRecord(ctx context.Context, uuid string) {
	work := registryWork(uuid)
	needsRelease := func(h model.Hold) bool { return h.Owner == work.ID() && hold.StateOf(h) != hold.Releasing }
	if !r.engine.Holds.Any(needsRelease) {
		return
	}

	if err := r.engine.Commands.ReleaseHolds(context.WithoutCancel(ctx), work.Key); err != nil {
		r.engine.Log.Warn("cannot release a guest record yet; will retry", "guest", uuid, "err", err)
	}
}

// updateRecord reads a record that is active here, and saves what change has altered, even if change fails. Only a
// caller that knows the lock to be exclusive may alter anything.
func (r *Registry) updateRecord(ctx context.Context, uuid string, volume model.Volume, change func(*recordDraft) error) error {
	if volume.Retired() {
		return record.ErrMoved
	}
	writer, err := r.records.OpenHeld(ctx, registryWork(uuid), volume)
	if err != nil {
		return err
	}
	draft, err := decode(uuid, writer.Record)
	if err != nil {
		return err
	}

	oldSections := maps.Clone(writer.Sections)
	oldVisible := draft.visible()
	oldDefinition := draft.Definition
	changeErr := change(draft)

	if err := r.keepReplaced(draft, writer.Name, oldDefinition); err != nil {
		return err
	}
	var firmwareErr error
	if draft.Run.IsShutOff() && !sameSections(oldSections, draft.encoded()) {
		firmwareErr = draft.FollowFirmware(draft.sections)
	}

	draft.Encode(writer.Sections)
	if !sameSections(oldSections, writer.Sections) {
		if dom, err := domain.Parse([]byte(draft.Definition.XML)); err == nil {
			writer.Name = dom.Name
		}
		if err := writer.Save(ctx); err != nil {
			return err
		}
	}

	if draft.visible() != oldVisible {
		r.withGuest(uuid, func(g *guestMemory) { g.announce = true })
		r.kicked.Set()
	}
	adoptErr := r.adopt(uuid, writer.Record)

	// None of these errors has ended the update. The first one is returned.
	return cmp.Or(changeErr, firmwareErr, adoptErr)
}

// keepReplaced keeps the previous definition of a record on this host, if the draft has another one.
func (r *Registry) keepReplaced(draft *recordDraft, name string, previous registration.Definition) error {
	if draft.Definition.Digest == previous.Digest {
		return nil
	}
	if err := r.keepEarlier(draft.uuid, previous); err != nil {
		return err
	}

	// Going back to an earlier definition may be the result of a restored backup, so the newer one is kept for good.
	if slices.Contains(draft.Earlier, draft.Definition.Digest) {
		return r.keepCopy(name, previous)
	}
	return nil
}

func sameSections(a, b registration.Sections) bool { return maps.EqualFunc(a, b, bytes.Equal) }

// encoded writes the registration to the sections of the draft, and returns them.
func (d *recordDraft) encoded() registration.Sections {
	d.Encode(d.sections)
	return d.sections
}

// visible summarizes what other hosts act on.
func (d *recordDraft) visible() string {
	var state map[string]string
	if !d.Run.Open { // they fetch state only from a closed run
		state = d.State
	}

	host := ""
	handedOver := d.HA != nil && d.Run.Host.Boot == ""
	if d.Run.Open && (handedOver || !d.Rules().IsZero()) {
		host = d.Run.Host.Name
	}

	rebooting := d.Run.End == registration.EndRebooting
	return fmt.Sprint(d.Definition.Digest, d.ConflictHosts(), d.HA, d.OwnRules, host, state, isInterrupted(d.Run),
		d.Run.Restarts(), d.Run.Refusals(), d.Run.SavedOn(), rebooting)
}

// isInterrupted reports whether a run has ended although its guest should be running.
func isInterrupted(run registration.Run) bool { return run.Wanted && !run.Open }

// decode returns the draft of a record. The two share their sections.
func decode(uuid string, rec record.Record) (*recordDraft, error) {
	guest, err := registration.Decode(rec.Sections)
	if err != nil {
		return nil, api.WrapError(api.KindOf(err), fmt.Sprintf("cannot read the guest record %s: %v", rec.Volume.Name(), err), err)
	}
	return &recordDraft{Guest: guest, uuid: uuid, volume: rec.Volume, sections: rec.Sections}, nil
}

// adopt makes a generation of a record the known one, unless a newer one is known.
func (r *Registry) adopt(uuid string, rec record.Record) error {
	return r.adoptUnlessForgotten(uuid, rec, r.memory(uuid).forgotten)
}

// adoptUnlessForgotten is adopt for a record that was read without its lock. forgottenBefore is the value of
// guestMemory.forgotten before that read.
func (r *Registry) adoptUnlessForgotten(uuid string, rec record.Record, forgottenBefore uint64) error {
	draft, err := decode(uuid, rec)
	if err != nil {
		return err
	}
	intent, _ := rec.Unfinished() //nolint:errcheck // a recovery reports the error

	r.withGuest(uuid, func(g *guestMemory) {
		predatesEnding := g.forgotten > forgottenBefore
		predatesMove := g.entry.Volume.CopyOf(rec.Volume)
		olderGeneration := g.entry.Volume.ID == rec.Volume.ID && rec.Generation < g.entry.Generation
		if predatesEnding || predatesMove || olderGeneration {
			return
		}
		g.entry = registration.Entry{UUID: uuid, Name: rec.Name, Volume: rec.Volume, Generation: rec.Generation, Guest: draft.Guest}
		g.unfinished = intent.Command != ""
	})
	r.Changed.Set()

	needsRestart := draft.HA != nil && isInterrupted(draft.Run)
	if needsRestart || !draft.Rules().IsZero() {
		r.Interrupted.Set()
	}
	return nil
}

// retag changes the tags of a record, which needs no lock on the volume. Even after an error, it remembers the tags of
// the latest listing.
func (r *Registry) retag(ctx context.Context, entry registration.Entry, add, del []string) error {
	err := r.engine.Editor.Retag(ctx, registryWork(entry.UUID), entry.Volume, add, del)
	if volume, listed := r.engine.Catalog.CachedRecord(entry.UUID); listed {
		r.withGuest(entry.UUID, func(g *guestMemory) {
			if isListed(g.entry) { // it may have been unregistered meanwhile
				g.entry.Volume = volume
			}
		})
	}
	return err
}
