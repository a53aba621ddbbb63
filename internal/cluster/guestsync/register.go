package guestsync

import (
	"context"
	"crypto/rand"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/running"
)

// The registration of a guest.
//
// Steps:
//  1. Lock the guest's record, or create it.
//  2. Save this host's definition and state in it under a new random ID, with an open run if the guest is running.
//  3. Tag the record as registered.
//  4. Make a running guest hold the record.
//  5. Tell the other live hosts, which install their copies. Meanwhile, read the record here, and write this host's note.
//
// Commit point: the tag in step 3.
//
// After a crash: before the commit point, the guest is not registered, and scans ignore the sections of step 2. The
// command's repetition replaces them. After the commit point, each host finds the record at its next scan and installs
// its copy, and the repetition skips steps 2 and 3.

// Register stores this host's copy of a guest in its record, which it creates in vg if necessary. The guest runs here,
// or the command holds its disks. hosts are the allowed ones of a new registration. It can be repeated.
func (r *Registry) Register(ctx context.Context, w activation.Owner, uuid, name, vg string, hosts ...string) error {
	writer, err := r.records.Open(ctx, w, uuid, name, vg)
	if err != nil {
		return err
	}
	if err := r.CheckNotDeleted(uuid); err != nil {
		return err
	}

	if !writer.Volume.HasTag(model.TagRegistered) {
		if err := r.writeRegistration(ctx, writer, hosts); err != nil {
			return err
		}
		if err := r.engine.Editor.Retag(ctx, w, writer.Volume, []string{model.TagRegistered}, nil); err != nil {
			return err
		}
	}

	if err := r.syncHolds(ctx, uuid); err != nil {
		return err
	}
	return r.spreadRegistration(ctx, uuid, writer.Volume.VG)
}

// spreadRegistration makes all live hosts read a new registration. The record is complete, so they do that at once. The
// failure of another host is only a warning.
func (r *Registry) spreadRegistration(ctx context.Context, uuid, vg string) error {
	missed := make(chan map[string]error, 1)
	notifyCtx := r.engine.Branch(ctx, "announces "+uuid)
	go func() {
		defer close(missed)
		missed <- r.notify(notifyCtx, vg, syncRequest{UUID: uuid, Scan: true})
	}()

	r.scanFor(ctx, recordOf(uuid), vg)
	err := r.Refresh(ctx, uuid)
	warnHosts(ctx, <-missed, "does not have its definition yet")
	return err
}

// writeRegistration saves this host's copy of a guest as a new registration, in place of any remains of an earlier one.
func (r *Registry) writeRegistration(ctx context.Context, writer *record.Writer, hosts []string) error {
	changes, local, err := r.localChanges(writer.UUID, writer.Name, true)
	if err != nil {
		return err
	}
	if local.domain == nil {
		return api.NewError(api.KindNotFound, "it is not defined on "+r.engine.Host)
	}

	// A copy elsewhere that is older than this moment predates the registration.
	changes.Definition.Time = r.engine.Now().UTC()
	draft := &recordDraft{
		Guest:    &registration.Guest{Version: registration.Version, ID: rand.Text(), Definition: changes.Definition},
		sections: writer.Sections,
	}
	draft.OwnRules.Hosts = hosts
	registration.Remove(writer.Sections)
	draft.takeState(changes)

	if r.liveness(writer.UUID) != running.Gone {
		self, err := r.hosts.self(ctx, writer.Volume.VG)
		if err != nil {
			return err
		}
		draft.Run.Begin(self)
		draft.Run.Wanted = true
	}
	draft.Run = r.runWithImage(local.domain, draft.Guest)

	draft.Encode(writer.Sections)
	return writer.Save(ctx)
}

// syncHolds makes a running guest hold its record or release it, even if it has only just started.
func (r *Registry) syncHolds(ctx context.Context, uuid string) error {
	r.engine.Tracker.Sync(ctx, uuid)
	return r.engine.Adopter.SyncHolds(ctx, uuid)
}
