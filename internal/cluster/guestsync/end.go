package guestsync

import (
	"cmp"
	"context"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/running"
)

// The end of a run.
//
// Steps:
//  1. The release hook (Ended) determines the reason, and writes it to this host's note.
//  2. If the guest still holds its record exclusively, the hook stores the final state and closes the run in one update.
//  3. If the record still lacks the deliberate stop of a protected guest, the hook tags it (stop_tag.go).
//
// Commit point: the save that closes the run. Other hosts can learn of the end earlier, from the tag or by asking this
// host at a start.
//
// After a crash: before the commit point, the run stays open, and this host's reconciliation closes it with the state
// that it finds here. The reason is the noted one. Without one, it is the failure of this host if that has booted since,
// and otherwise what libvirt or its status file says. If the host stays down, the others treat the run as ended once
// sanlock reports the host lost, and continue from the state that was stored last. After the commit point, only the note
// may lag behind the record, and reconciliation updates it.

// endTimeout bounds the release hook's wait for the record.
const endTimeout = 40 * time.Second

// endDestroyed is libvirt's reason for the end of a guest that was powered off by force.
const endDestroyed = "destroyed"

// isPowerOff reports whether libvirt's reason for an end is a shutdown or a forced power-off.
func isPowerOff(reason string) bool {
	return reason == registration.EndShutdown || reason == endDestroyed
}

// Ended implements lifecycle.Registry. It notes the reason, and stores it with the final state if the guest still
// holds its record exclusively. Otherwise, reconciliation does so later.
func (r *Registry) Ended(ctx context.Context, uuid, reason string, late bool) {
	guestHold, held := r.recordHold(uuid)
	noted := r.notes.get(uuid)
	if noted.VG == "" { // it is not registered
		return
	}

	// The hook is also called after a refused start.
	hasRunHere := noted.Own || held
	if !hasRunHere || noted.End != nil || r.liveness(uuid) != running.Gone {
		return
	}

	defer r.recheck(uuid)
	r.Reserve(ctx) // the record and the release of the volumes need room for the journal
	ended := r.interpretEnd(uuid, reason, late, noted, guestHold)
	r.logFailure(uuid, r.notes.update(uuid, func(n *note) { n.End = ended }))
	if late {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	err := r.inTurn(ctx, uuid, func() error {
		if !held || guestHold.Phase != model.PhaseHeld {
			return nil
		}
		return r.storeEnd(ctx, uuid, cmp.Or(guestHold.Guest, uuid), noted.Own, ended)
	})
	r.logFailure(uuid, err)
	r.logFailure(uuid, r.tagStop(ctx, uuid))
}

// interpretEnd combines the reason of the release hook with what this host knows. Each rule overrides the earlier ones.
// guestHold is the guest's hold on its record, or zero.
func (r *Registry) interpretEnd(uuid, reason string, late bool, noted note, guestHold model.Hold) *runEnd {
	ended := &runEnd{Serial: noted.Serial, Reason: strings.TrimPrefix(reason, "-"), To: guestHold.Grant.Peer}

	// virtlvm itself may have powered the guest off, so that it is started again.
	if noted.Rebooting == noted.Serial+1 && isPowerOff(ended.Reason) {
		ended.Reason = registration.EndRebooting
	}
	noted.Leaving.explain(ended, r.engine.Uptime())

	// A protected guest that ends with its host is restarted.
	mayHaveMigrated := ended.Reason == "" && guestHold.Phase == model.PhaseLent // libvirt before 10.5 gives no reason
	migrated := ended.Reason == registration.EndMigrated || mayHaveMigrated
	canEndWithHost := r.isProtected(uuid, noted) && !late && !migrated
	if canEndWithHost && r.GoingDown() {
		ended.Reason = registration.EndHostShutdown
	}

	// After a request to stop, an end for any other known reason than a migration is deliberate too.
	explained := migrated || ended.Reason == "" || registration.Deliberate(ended.Reason)
	if !explained && r.stopRequested(noted) {
		ended.Reason = registration.EndStopped
	}

	if r.isRestartCancelled(uuid) && guestHold.Phase != model.PhaseIncoming {
		ended.Reason = registration.EndStopped
	}

	if handoff.Stale(guestHold) { // only the copy that a migration left behind has ended
		ended.Reason = registration.EndMigrated
	}

	// Only a guest that runs shuts down, so that reason proves its arrival.
	ended.Arriving = guestHold.Phase == model.PhaseIncoming && ended.Reason != registration.EndShutdown
	return ended
}

// isProtected reports whether a guest is restarted automatically. The note decides until this daemon has read the record.
func (r *Registry) isProtected(uuid string, noted note) bool {
	if guest := r.memory(uuid).entry.Guest; guest != nil {
		return guest.HA != nil
	}
	return noted.Protected
}

// storeEnd writes the final state of a run. Unless the run is this host's own, baseAfterArrival decides which state
// files the guest has written. The caller has the guest's turn.
func (r *Registry) storeEnd(ctx context.Context, uuid, name string, own bool, ended *runEnd) error {
	changes, local, err := r.localChanges(uuid, name, true)
	if err != nil {
		return err
	}

	err = r.lockedUpdate(ctx, uuid, func(draft *recordDraft) error {
		if own && ended.endsOpen(draft.Run) {
			draft.takeState(changes)
		}
		draft.mergeStopped(changes)
		r.closeRun(ctx, draft, ended)
		draft.Run = r.runWithImage(local.domain, draft.Guest)
		return nil
	})
	if err != nil {
		return err
	}
	return r.noteAgreement(uuid, changes, nil)
}

// closeRun applies the end of a run on this host, which may be nil. After a migration, the run continues on the
// destination, which is then responsible for it.
func (r *Registry) closeRun(ctx context.Context, draft *recordDraft, ended *runEnd) {
	if !ended.endsOpen(draft.Run) || ended.Reason == "" {
		return
	}

	switch {
	case ended.Reason != registration.EndMigrated:
		draft.Run.Close(ended.Reason)
	case ended.To == "": // the destination is unknown, so whether the guest should be running is unknown too
		draft.Run.Close(registration.EndStopped)
	default:
		r.handOver(ctx, draft, r.engine.Host, ended)
	}
}

// endOf returns how the open run ended, if this host knows or is responsible for finding out, and otherwise nil. It may
// ask libvirt, so it must be called without the guest's turn.
func (r *Registry) endOf(ctx context.Context, entry registration.Entry) (*runEnd, error) {
	run := entry.Guest.Run
	noted := r.notes.get(entry.UUID)

	ended := runEnd{Serial: run.Serial}
	endIsNoted := noted.ID == entry.Guest.ID && noted.End != nil && noted.End.Serial == run.Serial
	if endIsNoted {
		ended = *noted.End
	}

	responsible := run.Host.Name == r.engine.Host
	endedHere := endIsNoted && !ended.Arriving && ended.Reason != registration.EndMigrated
	mustClose := responsible || endedHere
	if !run.Open || !mustClose {
		return nil, nil //nolint:nilnil // there is nothing to close
	}
	if ended.Reason != "" {
		return &ended, nil
	}

	bootedSince := run.Host.Boot != "" && run.Host.Boot != r.engine.BootID
	if responsible && bootedSince {
		ended.Reason = registration.EndHostFailed
		return &ended, nil
	}

	reason, err := r.shutoffReason(ctx, entry.UUID)
	if err != nil {
		return nil, err
	}
	if reason == "" {
		return nil, errLater
	}
	ended.Reason = reason
	noted.Leaving.explain(&ended, r.engine.Uptime())

	err = r.notes.update(entry.UUID, func(n *note) {
		if n.ID == entry.Guest.ID && !r.inTransition(entry.UUID) {
			n.End = &ended
		}
	})
	r.logFailure(entry.UUID, err)
	return &ended, nil
}
