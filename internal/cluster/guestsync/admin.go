package guestsync

import (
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
	return r.changeDraft(ctx, uuid, func(draft *recordDraft) error { return change(draft.Guest) })
}

// changeDraft is Change for a caller that also needs the guest's state.
func (r *Registry) changeDraft(ctx context.Context, uuid string, change func(*recordDraft) error) error {
	err := r.inTurn(ctx, uuid, func() error { return r.lockedUpdate(ctx, uuid, change) })
	r.announce(ctx, uuid)
	r.recheck(uuid)
	return err
}

// SetStopped records that a guest which runs nowhere is not to be restarted.
func (r *Registry) SetStopped(ctx context.Context, uuid string) error {
	r.reread(ctx, uuid)
	if known := r.memory(uuid).entry.Guest; known == nil || !known.Run.Wanted {
		return nil
	}

	return r.Change(ctx, uuid, func(guest *registration.Guest) error {
		if r.inTransition(uuid) {
			return inUse("it has just been started on %s; repeat the command", r.engine.Host)
		}
		guest.Run.Stop()
		return nil
	})
}

// Publish stores a definition that a command has just changed on this host. withState also replaces all state by
// this host's, including its absence. It ignores an unregistered guest.
func (r *Registry) Publish(ctx context.Context, uuid string, withState bool) error {
	entry, registered := r.Lookup(uuid)
	if !registered {
		return nil
	}

	var changes hostChanges
	err := r.changeDraft(ctx, uuid, func(draft *recordDraft) (err error) {
		// Read in the guest's turn, or another command of this host could store a newer definition first.
		changes, _, err = r.localChanges(uuid, entry.Name, withState)
		if err != nil {
			return err
		}
		draft.mergeDefinition(changes)
		if withState {
			draft.replaceAllState(changes)
		}
		return nil
	})
	if record.Locked(err) && !withState { // the guest's host must have the edit before it makes the next one
		if err := r.deliverEdit(ctx, uuid, err); err != nil {
			return err
		}
		changes, _, err = r.localChanges(uuid, entry.Name, false)
	}
	if err != nil {
		return err
	}
	return r.noteAgreement(uuid, changes, nil)
}

// replaceAllState deletes all state from the record, and stores that of a host with the firmware of its definition.
func (d *recordDraft) replaceAllState(changes hostChanges) {
	for name := range maps.Clone(d.State) {
		d.SetItem(d.sections, name, gueststate.Item{})
	}
	d.takeState(changes)
	d.AdoptFirmware(changes.Definition)
}

// Resolve ends a conflict between edits in favour of one host's, or of the stored definition if host is empty. It also
// stops waiting for the edits of hosts that do not respond. Even after an error, it brings this host's copy up to date.
func (r *Registry) Resolve(ctx context.Context, uuid, host string) error {
	resolveErr := r.resolveInRecord(ctx, uuid, host)
	refreshErr := r.Refresh(ctx, uuid)
	if resolveErr != nil {
		return resolveErr
	}
	return refreshErr
}

// resolveInRecord stores the choice of a definition, and then removes the tags of pending edits.
func (r *Registry) resolveInRecord(ctx context.Context, uuid, host string) error {
	entry := r.memory(uuid).entry
	err := r.Change(ctx, uuid, func(guest *registration.Guest) error { return r.chooseDefinition(guest, entry.Name, host) })
	if err != nil {
		return err
	}

	tags := entry.Volume.TagsWith(model.TagEdited)
	if len(tags) == 0 {
		return nil
	}
	return r.retag(ctx, entry, nil, tags)
}

// chooseDefinition keeps a copy of each competing definition, and then ends the conflicts in favour of a host.
func (r *Registry) chooseDefinition(guest *registration.Guest, name, host string) error {
	candidates := append(slices.Clone(guest.Conflicts), guest.Definition)
	for _, candidate := range candidates {
		if err := r.keepCopy(name, candidate); err != nil {
			return err
		}
		if candidate.Host == host && !guest.CanTake(candidate) {
			return inUse("the edit from %s renames the guest, which is running or saved; shut it down first", host)
		}
	}

	if len(guest.Conflicts) == 0 {
		return nil
	}
	if guest.Resolve(host) {
		return nil
	}
	if host == guest.Definition.Host { // the edit of that host is the stored definition
		guest.Resolve("")
		return nil
	}
	return api.Errorf(api.KindBadRequest, "there is no conflicting edit from %s", host)
}
