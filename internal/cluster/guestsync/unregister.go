package guestsync

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
)

// Unregister removes the registration from a record, even a damaged one, and leaves the newest copy on this host.
func (r *Registry) Unregister(ctx context.Context, w activation.Work, uuid, volume string) (err error) {
	v, err := r.engine.Commands.Acquire(ctx, w, volume, model.RoleMirror)
	if err != nil {
		return err
	}
	wr, unread := r.records.OpenHeld(ctx, w, v)
	if unread != nil && !record.IsDamaged(unread) {
		return unread
	}
	if unread == nil && v.HasTag(model.TagRegistered) {
		if err := r.keepNewest(ctx, uuid, wr.Record); err != nil {
			return err
		}
	}
	ending := endingKept
	if unread != nil {
		ending = endingAbandoned
	}
	if err := r.noteEnding(uuid, ending); err != nil {
		return err
	}
	if err := r.engine.Editor.Retag(ctx, w, v, nil, slices.Concat(v.TagsWith(model.TagEdited), v.TagsWith(model.TagStopped), []string{model.TagRegistered})); err != nil {
		return err
	}
	r.forget(uuid)
	if unread != nil {
		api.Warn(ctx, api.WarnState, r.engine.Host, "its record was unreadable, so check its definition and state on %s", r.engine.Host)
		return r.discardDamaged(ctx, w, uuid, v)
	}
	warnHosts(ctx, r.notify(ctx, v.VG, syncRequest{UUID: uuid, Scan: true, Withdraw: true}), "may still have a copy of its definition")
	registration.Remove(wr.Sections)
	if err := wr.Save(ctx); err != nil {
		return err
	}
	if err := r.settle(ctx, uuid); err != nil {
		return err
	}
	if _, held := r.recordHold(uuid); held { // a job of the guest postpones the release; an empty record is harmless
		return nil
	}
	return wr.RemoveIfEmpty(ctx)
}

// keepNewest makes sure that this host has the stored definition and state before they are removed.
func (r *Registry) keepNewest(ctx context.Context, uuid string, rec record.Record) error {
	d, err := decode(uuid, rec)
	if api.KindOf(err) == api.KindUnsupported {
		return err
	} else if err != nil {
		return nil //nolint:nilerr // there is nothing to keep
	}
	if err := r.adopt(uuid, rec); err != nil {
		return err
	}
	for _, c := range d.Conflicts {
		if err := r.keepCopy(rec.Name, c); err != nil {
			return err
		}
	}
	e := r.memory(uuid).entry
	if err := errors.Join(r.dropOutdatedImage(ctx, e), r.installDefinition(ctx, e)); err != nil {
		return err
	}
	return r.inTurn(ctx, uuid, func() error {
		if r.inTransition(uuid) {
			return nil
		}
		c, local, err := r.localChanges(uuid, rec.Name, true)
		if err != nil {
			return err
		}
		if err := r.installState(d, local, c); err != nil {
			return err
		}
		return r.noteAgreement(uuid, c, nil)
	})
}

// discardDamaged removes a damaged record, unless snapshots depend on it or the guest still holds it.
func (r *Registry) discardDamaged(ctx context.Context, w activation.Work, uuid string, v model.Volume) error {
	if err := r.settle(ctx, uuid); err != nil {
		return err
	}
	all, err := r.engine.Catalog.ManagedVolumes(ctx)
	if err == nil && !slices.ContainsFunc(all, func(v model.Volume) bool { return v.HasTag(model.TagLayer + uuid) }) {
		err = r.records.Discard(ctx, w, v)
	}
	r.notify(ctx, v.VG, syncRequest{UUID: uuid, Scan: true})
	return err
}
