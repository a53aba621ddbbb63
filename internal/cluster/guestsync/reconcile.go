package guestsync

import (
	"cmp"
	"context"
	"errors"

	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/running"
)

// errLater means that a guest is starting, stopping or migrating here, and must be reconciled afterwards.
var errLater = errors.New("the guest is in transition")

// reconcile stores this host's changes to a guest and installs those of others. Once it has begun to store, a step
// that fails does not keep the later ones from running. It must be called without the guest's turn.
func (r *Registry) reconcile(ctx context.Context, uuid string) error {
	entry := r.memory(uuid).entry
	r.logFailure(uuid, r.delegateEnd(ctx, entry)) // the record's error makes the reconciliation repeat
	if entry.Err != nil {
		return entry.Err
	}
	if entry.Guest == nil {
		return nil
	}
	if noted := r.notes.get(uuid); noted.ID == entry.Guest.ID && entry.Generation < noted.Generation {
		return undetermined("the record %s is older than one that this host has seen; "+
			"if the storage was restored, unregister the guest and register it again", entry.Volume.Name())
	}
	if err := r.dropOverruled(ctx, entry); err != nil {
		return err
	}

	// From this host to the record.
	storeErr := r.store(ctx, entry)
	deliverEditErr := r.deliverEdit(ctx, uuid, storeErr)
	stopTagsErr := r.syncStopTags(ctx, uuid)

	entry = r.memory(uuid).entry
	if entry.Guest == nil { // unregistered meanwhile
		return storeErr
	}
	if record.Locked(storeErr) {
		storeErr = errLater
	}

	// From the record to this host.
	conflictsErr := r.keepConflicts(entry)
	imageErr := r.dropOutdatedImage(ctx, entry)
	definitionErr := r.installDefinition(ctx, uuid)
	stateErr := r.fetchState(ctx, uuid)

	// Only the first error in this order is reported.
	return cmp.Or(imageErr, definitionErr, errors.Join(deliverEditErr, stopTagsErr), conflictsErr, stateErr, storeErr)
}

// keepConflicts writes the conflicting edits of a guest to files, which an administrator can compare.
func (r *Registry) keepConflicts(entry registration.Entry) error {
	var errs []error
	for _, conflict := range entry.Guest.Conflicts {
		errs = append(errs, r.keepCopy(entry.Name, conflict))
	}
	return errors.Join(errs...)
}

// store writes what the record lacks, if this host can lock it.
func (r *Registry) store(ctx context.Context, entry registration.Entry) error {
	uuid := entry.UUID
	snapshot, err := r.observe(uuid)
	if err != nil {
		return err
	}
	if snapshot.Liveness(uuid, "") != running.Gone {
		return r.inTurn(ctx, uuid, func() error { return r.storeRunning(ctx, uuid, false) })
	}
	if r.inTransition(uuid) {
		return errLater
	}

	// These two may ask libvirt, so they precede the turn.
	if err := r.noteMigration(ctx, uuid); err != nil {
		return err
	}
	ended, err := r.endOf(ctx, entry)
	if err != nil {
		return err
	}
	if ended != nil { // other hosts wait for the end of the run, and the record's lock needs room for the journal
		r.Reserve(ctx)
	}

	return r.inTurn(ctx, uuid, func() error {
		r.releaseRecord(ctx, uuid)
		if r.inTransition(uuid) || r.memory(uuid).entry.Generation != entry.Generation { // changed before the turn came
			return errLater
		}
		return r.storeStopped(ctx, entry, ended)
	})
}

// storeStopped writes this host's changes to the record of a guest that does not run here. ended is the end of the open
// run, or nil. The caller has the guest's turn.
func (r *Registry) storeStopped(ctx context.Context, entry registration.Entry, ended *runEnd) error {
	changes, local, err := r.localChanges(entry.UUID, entry.Name, true)
	if err != nil {
		return err
	}

	run := entry.Guest.Run
	runHere := r.runWithImage(local.domain, entry.Guest)
	imageChanged := runHere.SavedOn() != run.SavedOn()

	// While another host runs the guest, its state supersedes whatever was changed here.
	runsNowhere := !run.Open || ended != nil
	hasNewState := runsNowhere && changes.hasState(entry.Guest)
	filesChanged := hasNewState || changes.hasEdit(entry.Guest)

	var storeErr error
	if ended != nil || filesChanged || imageChanged {
		storeErr = r.lockedUpdate(ctx, entry.UUID, func(draft *recordDraft) error {
			if draft.Run.Open && !ended.endsOpen(draft.Run) { // it runs elsewhere
				draft.mergeDefinition(changes)
				return nil
			}
			draft.mergeStopped(changes)
			r.closeRun(ctx, draft, ended)
			draft.Run = r.runWithImage(local.domain, draft.Guest)
			return nil
		})
	}

	noteErr := r.noteAgreement(entry.UUID, changes, func(n *note) {
		if !n.leftBehind() {
			return
		}

		// Until the destination has opened a run, this host may have the newest state.
		noLaterRun := n.End.Serial == run.Serial
		mayBeNeeded := run.Open || hasNewState
		if noLaterRun && mayBeNeeded {
			return
		}

		// What the guest has left here is neither an edit nor a conflict.
		for name, state := range changes.State {
			n.agreeOn(name, state.path, registration.Superseded(state.Item.Digest))
		}
		n.Own = false
	})
	return errors.Join(storeErr, noteErr)
}
