package guestsync

import (
	"context"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
)

// The arrival of a migrating guest.
//
// In a migration, QEMU transfers the NVRAM and TPM state. It writes the NVRAM only when it resumes the guest, and no
// hook reports that. A guest can thus run and stop on the destination before reconciliation has seen it running. The
// destination therefore notes its state files when QEMU is launched: those that differ afterwards are the guest's.
//
// Steps:
//  1. In its prepare hook, the destination reads the record, which both hosts share, and notes the serial number of the
//     run as one that is not its own (expectArrival).
//  2. In its started hook, it notes its state files (noteStateBeforeArrival).
//  3. The source notes the end of the run, with the destination (Ended).
//  4. Once the destination holds the record exclusively, its reconciliation opens a new run (storeRunning). It stores
//     the state files too, once QEMU has resumed the guest.
//  5. When the source sees the new run, it notes its own state files as superseded (storeStopped).
//
// Commit point: the save in step 4. Until then the record names the source, unless a host that knows the note of step 3
// locks the record first: that one hands the run over to the destination (handOver).
//
// After a crash: the notes are durable, so the reconciliation of each host continues with its next step. If the guest has
// ended on the destination before the commit point, baseAfterArrival decides whether its state files there are the
// newest, and those of the source are not noted as superseded while the run is open. After the commit point, the run
// is like any other of the destination (end.go).

// expectArrival notes the run that a migration brings here. An unreadable record does not keep the guest from arriving.
func (r *Registry) expectArrival(ctx context.Context, uuid string, volume model.Volume) error {
	// The lock is shared, so this update must only read.
	var serial uint64
	err := r.updateRecord(ctx, uuid, volume, func(draft *recordDraft) error {
		serial = draft.Run.Serial
		return nil
	})
	if err != nil {
		r.engine.Log.Warn("guest arrives with an unreadable record", "guest", uuid, "err", err)
		return nil
	}

	r.withGuest(uuid, func(g *guestMemory) { g.since = time.Time{} })
	return r.changeNote(uuid, func(n *note) {
		n.Serial = serial
		n.Own = false
		n.End = nil
	})
}

// noteStateBeforeArrival notes the state files that a migration is about to overwrite. It must be called after libvirt
// has copied the NVRAM template, and before the transfer begins.
func (r *Registry) noteStateBeforeArrival(uuid, name string) error {
	changes, _, err := r.localChanges(uuid, name, true)
	if err != nil {
		return err
	}
	return r.changeNote(uuid, func(n *note) {
		for stateName, state := range changes.State {
			n.agreeOn(stateName, state.path, registration.BeforeArrival(state.Item.Digest))
		}
	})
}

// baseAfterArrival returns the base of a state, taking into account what a migrated guest has written to it.
func (c hostChanges) baseAfterArrival(guest *registration.Guest, name string) registration.Base {
	state := c.State[name]
	notedBeforeArrival := state.Base == registration.BeforeArrival(state.Base.Local)
	writtenSince := state.Item.Digest != state.Base.Local
	if !notedBeforeArrival || !writtenSince {
		return state.Base
	}

	ended := runEnd{Arriving: true} // without an end, only the record can prove the arrival
	if c.End != nil {
		ended = *c.End
	}
	mayHaveMigratedOn := ended.Reason == "" && ended.To != ""
	recordNamesHost := guest.Run.Host.Name == c.Definition.Host
	endedAfterArrival := !ended.Arriving && ended.Serial == guest.Run.Serial

	switch {
	case mayHaveMigratedOn:
		return state.Base
	case ended.Reason == registration.EndMigrated:
		return registration.Superseded(state.Item.Digest)
	case recordNamesHost, endedAfterArrival: // the migration has succeeded
		return registration.Base{Stored: guest.State[name]} // an edit of whatever the source has stored
	}
	return state.Base
}

// handOver makes the destination responsible for the run, if ended is its migration from the responsible host. ended is
// the end on the host named from, or nil.
func (r *Registry) handOver(ctx context.Context, draft *recordDraft, from string, ended *runEnd) {
	if !ended.endsOpen(draft.Run) || draft.Run.Host.Name != from {
		return
	}
	if ended.Reason != registration.EndMigrated || ended.To == "" {
		return
	}

	table, err := r.hosts.table(ctx, draft.volume.VG, recent)
	tolerate.Log(ctx, "read the hosts of a lockspace", err) // without it, the name identifies the host
	destination, _ := registration.Host{Name: ended.To}.In(table)
	draft.Run.Host = registration.Host{Name: ended.To, ID: destination.ID, Generation: destination.Gen, Watchdog: draft.Run.Host.Watchdog}
}

// noteMigration completes an end that may have been a migration, because libvirt before 10.5 gives the release hook no
// reason. The destination may have taken the run over already, in which case endOf does not ask.
func (r *Registry) noteMigration(ctx context.Context, uuid string) error {
	unexplained := r.notes.get(uuid).End
	if unexplained == nil || unexplained.Reason != "" || unexplained.To == "" {
		return nil
	}

	reason, err := r.Libvirt.ShutoffReason(ctx, uuid)
	if err != nil {
		return err
	}
	if reason != registration.EndMigrated {
		return nil
	}

	migrated := *unexplained
	migrated.Reason = reason
	return r.notes.update(uuid, func(n *note) {
		if n.End == unexplained { // it has not been replaced meanwhile
			n.End = &migrated
		}
	})
}

// leftBehind reports whether the state files on this host are those of a guest that was migrated away.
func (n note) leftBehind() bool {
	return n.Own && n.End != nil && n.End.Reason == registration.EndMigrated
}
