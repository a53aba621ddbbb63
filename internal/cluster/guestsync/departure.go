package guestsync

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
)

// storeDeparting stores the state of a guest that is migrating away, which can take minutes. The caller has the guest's turn.
//
// The lock of the record is shared meanwhile, yet this host is its only writer: the destination only reads until it holds the
// lock exclusively, which it cannot before this host has released it. Only the state is stored. The destination has noted the
// run, and takes it over as it finds it.
func (r *Registry) storeDeparting(ctx context.Context, uuid string, guestHold model.Hold) error {
	known := r.memory(uuid).entry
	noted := r.notes.get(uuid)
	inOwnRun := noted.Own && noted.End == nil
	if known.Guest == nil || !inOwnRun || handoff.Stale(guestHold) {
		return nil
	}
	changes, _, err := r.localChanges(uuid, known.Name, true)
	if err != nil {
		return err
	}
	if !changes.hasOtherState(known.Guest) {
		return nil
	}

	volume := r.volumeOf(guestHold)
	state, err := r.engine.Observer.StateOf(ctx, volume)
	if err != nil {
		return err
	}
	if !state.Is(model.ModeSH) || volume.Retired() { // the lock is being converted
		return nil
	}

	writer, err := r.records.OpenHeld(ctx, registryWork(uuid), volume)
	if err != nil {
		return err
	}
	draft, err := decode(uuid, writer.Record)
	if err != nil {
		return err
	}
	if !draft.Run.Open || draft.Run.Serial != noted.Serial || draft.Run.Host.Name != r.engine.Host {
		return nil
	}

	draft.takeState(changes)
	draft.Encode(writer.Sections)
	writer.Shared = true
	if err := writer.Save(ctx); err != nil {
		return err
	}
	if err := r.adopt(uuid, writer.Record); err != nil {
		return err
	}
	return r.noteAgreement(uuid, changes, nil)
}
