package guestsync

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// Labels of the state that an installation sets aside: an outdated copy only until it is replaced, others for good.
const (
	labelOutdated = "outdated"
	labelDiverged = statesync.LabelDiverged
)

// fetchState installs the state of a stopped guest, so that snapshots, clones and backups on this host include it.
func (r *Registry) fetchState(ctx context.Context, uuid string) error {
	return r.inTurn(ctx, uuid, func() error {
		known := r.memory(uuid)
		entry := known.entry
		if entry.Guest == nil || r.inTransition(uuid) || r.runsElsewhere(ctx, entry) {
			return nil
		}

		changes, local, err := r.localChanges(uuid, entry.Name, true)
		if err != nil {
			return err
		}
		differs := func(l gueststate.Location) bool {
			return changes.State[l.Name].Item.Digest != entry.Guest.State[l.Name]
		}
		if slices.ContainsFunc(local.state, differs) {
			draft, err := r.readKnownGeneration(ctx, known)
			if err != nil {
				return err
			}
			if err := r.installState(draft, local, changes); err != nil {
				return err
			}
		}
		return r.noteAgreement(uuid, changes, nil)
	})
}

// readKnownGeneration reads a record with its state, which is not kept in memory. If the record has another generation
// by now, it adopts that one and returns errLater.
func (r *Registry) readKnownGeneration(ctx context.Context, known guestMemory) (*recordDraft, error) {
	entry := known.entry
	rec, err := r.records.ReadChanged(ctx, entry.Volume, known.segments, 0)
	if err != nil {
		return nil, err
	}

	if rec.Generation != entry.Generation {
		if err := r.adoptUnlessForgotten(entry.UUID, rec, known.forgotten); err != nil {
			return nil, err
		}
		return nil, errLater
	}
	return decode(entry.UUID, rec)
}

// runsElsewhere reports whether the run of a guest that is not here may still be going on.
func (r *Registry) runsElsewhere(ctx context.Context, entry registration.Entry) bool {
	run := entry.Guest.Run
	if !run.Open {
		return false
	}

	table, err := r.hosts.table(ctx, entry.Volume.VG, recent)
	tolerate.Log(ctx, "read the hosts of a lockspace", err) // unknown is not lost
	lost, _ := run.Host.Lost(table)
	return !lost || run.Host.Name == r.engine.Host // this host has yet to store the final state of its own run
}

// installState replaces outdated local state by the record's, and updates changes.State accordingly. The caller has the
// guest's turn, and no QEMU of the guest exists here.
func (r *Registry) installState(draft *recordDraft, local localCopy, changes hostChanges) error {
	for _, location := range local.state {
		state := changes.relativeTo(draft.Guest).State[location.Name]
		relation := state.relationTo(draft.State[location.Name])
		if relation == registration.Current || relation == registration.Edited {
			continue
		}

		// State on shared storage is the newest by itself, and a guest on another host may have it open.
		if state.Item.Exists() && !gueststate.Local(r.Resolver.Root+location.Path) {
			continue
		}

		item, err := draft.Item(draft.sections, location.Name)
		if err != nil {
			return fmt.Errorf("cannot install its newest %s state: %w", location.Name, err)
		}
		keepLocal := relation == registration.Diverged && !r.notes.get(draft.uuid).leftBehind()
		if err := r.replaceState(local.domain, location, item, keepLocal); err != nil {
			return fmt.Errorf("cannot install its newest %s state: %w", location.Name, err)
		}
		changes.State[location.Name] = stateChange{Item: item, Base: state.Base, path: location.Path}
	}
	return nil
}

// replaceState writes an item to a location that no other guest uses. The zero Item removes the state there. keepLocal
// keeps the replaced state next to the location.
func (r *Registry) replaceState(dom *domain.Domain, location gueststate.Location, item gueststate.Item, keepLocal bool) error {
	defined, err := r.Defined()
	if err != nil {
		return err
	}
	if other := gueststate.OtherUser(location.Path, dom.UUID, defined, r.Resolver); other != "" {
		return inUse("guest %s also uses %s; give one of the guests another path", other, location.Path)
	}

	path := r.Resolver.Root + location.Path
	if !keepLocal {
		return gueststate.Replace(path, item, labelOutdated)
	}

	if item.Exists() {
		err = gueststate.Restore(path, item, labelDiverged)
	} else {
		err = gueststate.SetAside(path, labelDiverged)
	}
	if err != nil {
		return err
	}
	text := fmt.Sprintf("the registered %s state of %s replaces a different one, which is kept next to %s",
		location.Name, dom.Name, location.Path)
	r.engine.Health.Event(api.EventGuest, dom.Name, text)
	return nil
}
