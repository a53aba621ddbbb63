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

// reconcile stores this host's changes to a guest and installs those of others. pull fetches other hosts' edits too,
// if the guest runs here.
func (r *Registry) reconcile(ctx context.Context, uuid string, pull bool) error {
	e := r.memory(uuid).entry
	if e.Guest == nil || e.Err != nil {
		return e.Err
	}
	if n := r.notes.get(uuid); n.ID == e.Guest.ID && e.Generation < n.Generation {
		return undetermined("the record %s is older than one that this host has seen; if the storage was restored, unregister the guest and register it again", e.Volume.Name())
	}
	if err := r.dropOverruled(ctx, e); err != nil {
		return err
	}
	stored := r.store(ctx, e, pull)
	offered := errors.Join(r.offerEdit(ctx, uuid, stored), r.offerStop(ctx, uuid))
	e = r.memory(uuid).entry
	if e.Guest == nil {
		return stored
	}
	var kept error
	for _, c := range e.Guest.Conflicts {
		kept = errors.Join(kept, r.keepCopy(e.Name, c))
	}
	if record.Locked(stored) {
		stored = errLater
	}
	dropped := r.dropOutdatedImage(ctx, e)
	installed := r.installDefinition(ctx, e)
	fetched := r.fetchState(ctx, uuid)
	return cmp.Or(dropped, installed, offered, kept, fetched, stored)
}

// store writes what the record lacks, if this host can lock it.
func (r *Registry) store(ctx context.Context, e registration.Entry, pull bool) error {
	snap, err := r.observe(e.UUID)
	if err != nil {
		return err
	}
	if snap.Liveness(e.UUID, "") != running.Gone {
		return r.inTurn(ctx, e.UUID, func() error { return r.storeRunning(ctx, e.UUID, pull) })
	}
	if r.inTransition(e.UUID) {
		return errLater
	}
	if err := r.noteMigration(ctx, e.UUID); err != nil {
		return err
	}
	ended, err := r.endOf(ctx, e)
	if err != nil {
		return err
	}
	if ended != nil { // other hosts wait for that, and the record's lock needs the journal
		r.Reserve(ctx)
	}
	return r.inTurn(ctx, e.UUID, func() error {
		r.releaseRecord(ctx, e.UUID)
		if r.inTransition(e.UUID) || r.memory(e.UUID).entry.Generation != e.Generation {
			return errLater
		}
		return r.storeStopped(ctx, e, ended)
	})
}

// storeStopped writes this host's changes to the record of a guest that does not run here.
func (r *Registry) storeStopped(ctx context.Context, e registration.Entry, ended *runEnd) error {
	c, local, err := r.localChanges(e.UUID, e.Name, true)
	if err != nil {
		return err
	}
	run := r.runWithImage(local.domain, e.Guest)
	// While another host runs the guest, its state supersedes whatever was changed here.
	state := c.hasState(e.Guest) && (!e.Guest.Run.Open || ended != nil)
	if ended != nil || state || c.hasEdit(e.Guest) || run.SavedOn() != e.Guest.Run.SavedOn() {
		err = r.lockedUpdate(ctx, e.UUID, func(d *recordDraft) error {
			if d.Run.Open && (ended == nil || ended.Serial != d.Run.Serial) {
				d.mergeDefinition(c)
				return nil
			}
			d.mergeStopped(c)
			r.closeRun(ctx, d, ended)
			d.Run = r.runWithImage(local.domain, d.Guest)
			return nil
		})
	}
	return errors.Join(err, r.noteAgreement(e.UUID, c, func(n *note) {
		// Until the destination has opened a run, this host may have the newest state.
		if !n.leftBehind() || n.End.Serial == e.Guest.Run.Serial && (e.Guest.Run.Open || state) {
			return
		}
		// What the guest has left here is neither an edit nor a conflict.
		for name, s := range c.State {
			n.agreeOn(name, s.path, registration.Superseded(s.Item.Digest))
		}
		n.Own = false
	}))
}
