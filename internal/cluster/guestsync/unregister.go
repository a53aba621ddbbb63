package guestsync

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
)

// The unregistration of a guest.
//
// Steps:
//  1. Lock the record.
//  2. Install the stored definition and state on this host, and keep copies of the conflicting edits.
//  3. Write a former note which says that this host has kept the newest copy.
//  4. Remove the registered tag from the record, with the tags of pending edits and stops. Forget the guest here.
//  5. Tell the other live hosts, which remove the copies that they have only because of the registration (withdraw.go).
//  6. Delete the registration from the record, make a running guest release it, and remove it if it is empty.
//
// If the record is damaged, there is no step 2, the note says that every host keeps its copy, and the record is
// discarded unless snapshots depend on it or the guest still holds it.
//
// Commit point: the removal of the tag in step 4.
//
// After a crash: before the commit point, the guest is still registered, and the command's repetition begins again.
// After it, each host misses the tag at its next scan and forgets the guest. It keeps its copy until a host tells it what
// the note of step 3 says. The repetition skips step 2 and completes the rest.

// Unregister removes the registration from a record, even a damaged one, and leaves the newest copy on this host. It can
// be repeated.
func (r *Registry) Unregister(ctx context.Context, w activation.Owner, uuid, volume string) error {
	locked, err := r.engine.Commands.Acquire(ctx, w, volume, model.RoleMirror)
	if err != nil {
		return err
	}
	writer, err := r.records.OpenHeld(ctx, w, locked)
	if record.IsDamaged(err) {
		return r.unregisterDamaged(ctx, w, uuid, locked)
	}
	if err != nil {
		return err
	}

	if locked.HasTag(model.TagRegistered) {
		if err := r.keepNewest(ctx, uuid, writer.Record); err != nil {
			return err
		}
	}
	if err := r.endRegistration(ctx, w, uuid, locked, endingKept); err != nil {
		return err
	}
	failed := r.notify(ctx, locked.VG, syncRequest{UUID: uuid, Scan: true, Withdraw: true})
	warnHosts(ctx, failed, "may still have a copy of its definition")

	registration.Remove(writer.Sections)
	if err := writer.Save(ctx); err != nil {
		return err
	}
	if err := r.syncHolds(ctx, uuid); err != nil {
		return err
	}
	if _, held := r.recordHold(uuid); held { // a job of the guest postpones the release; an empty record is harmless
		return nil
	}
	return writer.RemoveIfEmpty(ctx)
}

// unregisterDamaged ends a registration whose record is unreadable. Every host keeps its copy.
func (r *Registry) unregisterDamaged(ctx context.Context, w activation.Owner, uuid string, volume model.Volume) error {
	if err := r.endRegistration(ctx, w, uuid, volume, endingAbandoned); err != nil {
		return err
	}
	api.Warn(ctx, api.WarnState, r.engine.Host, "its record was unreadable, so check its definition and state on %s", r.engine.Host)
	return r.discardDamaged(ctx, w, uuid, volume)
}

// endRegistration notes how a registration ends, and then commits that by removing the tag.
func (r *Registry) endRegistration(ctx context.Context, w activation.Owner, uuid string, volume model.Volume, ending string) error {
	if err := r.noteEnding(uuid, ending); err != nil {
		return err
	}
	tags := slices.Concat(volume.TagsWith(model.TagEdited), volume.TagsWith(model.TagStopped), []string{model.TagRegistered})
	if err := r.engine.Editor.Retag(ctx, w, volume, nil, tags); err != nil {
		return err
	}
	r.forget(uuid)
	return nil
}

// keepNewest makes sure that this host has the stored definition and state before they are removed.
func (r *Registry) keepNewest(ctx context.Context, uuid string, rec record.Record) error {
	draft, err := decode(uuid, rec)
	if api.KindOf(err) == api.KindUnsupported { // a newer release has written it
		return err
	}
	if err != nil {
		return nil //nolint:nilerr // there is nothing to keep
	}
	if err := r.adopt(uuid, rec); err != nil {
		return err
	}

	for _, conflict := range draft.Conflicts {
		if err := r.keepCopy(rec.Name, conflict); err != nil {
			return err
		}
	}
	if err := r.updateDefinition(ctx, r.memory(uuid).entry); err != nil {
		return err
	}

	return r.inTurn(ctx, uuid, func() error {
		if r.inTransition(uuid) { // the files of a guest that is here are the newest
			return nil
		}
		changes, local, err := r.localChanges(uuid, rec.Name, true)
		if err != nil {
			return err
		}
		if err := r.installState(draft, local, changes); err != nil {
			return err
		}
		return r.noteAgreement(uuid, changes, nil)
	})
}

// discardDamaged removes a damaged record, unless snapshots depend on it or the guest still holds it. It tells the other
// hosts even if the removal fails.
func (r *Registry) discardDamaged(ctx context.Context, w activation.Owner, uuid string, volume model.Volume) error {
	if err := r.syncHolds(ctx, uuid); err != nil {
		return err
	}
	err := r.discardUnlessUsed(ctx, w, uuid, volume)
	r.notify(ctx, volume.VG, syncRequest{UUID: uuid, Scan: true})
	return err
}

// discardUnlessUsed removes a record, unless its guest has snapshot layers or still holds it. Discard erases the record
// before it finds out that it cannot remove it.
func (r *Registry) discardUnlessUsed(ctx context.Context, w activation.Owner, uuid string, volume model.Volume) error {
	all, err := r.engine.Catalog.ManagedVolumes(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(all, func(v model.Volume) bool { return v.HasTag(model.TagLayer + uuid) }) {
		return nil
	}

	if _, held := r.recordHold(uuid); held { // a job of the guest postpones the release
		api.Warn(ctx, api.WarnState, r.engine.Host,
			"its damaged record remains, because the guest holds it until its job has ended; then run %s",
			api.Advise("lvremove %s", volume.Name()))
		return nil
	}
	return r.records.Discard(ctx, w, volume)
}
