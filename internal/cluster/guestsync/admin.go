package guestsync

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/gueststate"
)

// Change alters the registration of a guest that runs here or nowhere, and tells the other hosts.
func (r *Registry) Change(ctx context.Context, uuid string, change func(*registration.Guest) error) error {
	return r.changeDraft(ctx, uuid, func(d *recordDraft) error { return change(d.Guest) })
}

func (r *Registry) changeDraft(ctx context.Context, uuid string, change func(*recordDraft) error) error {
	err := r.inTurn(ctx, uuid, func() error { return r.lockedUpdate(ctx, uuid, change) })
	r.announce(ctx, uuid)
	r.recheck(uuid)
	return err
}

// SetStopped records that a guest which runs nowhere is not to be restarted.
func (r *Registry) SetStopped(ctx context.Context, uuid string) error {
	r.reread(ctx, uuid)
	if e := r.memory(uuid).entry; e.Guest == nil || !e.Guest.Run.Wanted {
		return nil
	}
	return r.Change(ctx, uuid, func(g *registration.Guest) error {
		if r.inTransition(uuid) {
			return inUse("it has just been started on %s; repeat the command", r.engine.Host)
		}
		g.Run.Stop()
		return nil
	})
}

// Publish stores a definition that a command has just changed on this host. withState also replaces all state by
// this host's, including its absence. It ignores an unregistered guest.
func (r *Registry) Publish(ctx context.Context, uuid string, withState bool) error {
	e, registered := r.Lookup(uuid)
	if !registered {
		return nil
	}
	c, _, err := r.localChanges(uuid, e.Name, withState)
	if err != nil {
		return err
	}
	err = r.changeDraft(ctx, uuid, func(d *recordDraft) error {
		d.mergeDefinition(c)
		if withState {
			for name := range maps.Clone(d.State) {
				d.SetItem(d.sections, name, gueststate.Item{})
			}
			d.takeState(c)
			d.AdoptFirmware(c.Definition)
		}
		return nil
	})
	if record.Locked(err) && !withState { // the guest's host must have the edit before it makes the next one
		err = r.offerEdit(ctx, uuid, err)
	}
	if err != nil {
		return err
	}
	return r.noteAgreement(uuid, c, nil)
}

// Resolve ends a conflict between edits in favour of one host's, or of the stored definition if host is empty. It also
// stops waiting for the edits of hosts that do not respond.
func (r *Registry) Resolve(ctx context.Context, uuid, host string) error {
	e := r.memory(uuid).entry
	err := r.Change(ctx, uuid, func(g *registration.Guest) error {
		for _, d := range append(slices.Clone(g.Conflicts), g.Definition) {
			if err := r.keepCopy(e.Name, d); err != nil {
				return err
			}
			if d.Host == host && !g.CanTake(d) {
				return inUse("the edit from %s renames the guest, which is running or saved; shut it down first", host)
			}
		}
		if len(g.Conflicts) > 0 && !g.Resolve(host) && (host != g.Definition.Host || !g.Resolve("")) {
			return api.Errorf(api.KindBadRequest, "there is no conflicting edit from %s", host)
		}
		return nil
	})
	if tags := e.Volume.TagsWith(model.TagEdited); err == nil && len(tags) > 0 {
		err = r.retag(ctx, e, nil, tags)
	}
	refreshed := r.Refresh(ctx, uuid)
	return cmp.Or(err, refreshed)
}
