package guestsync

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/running"
)

// The move of a record to another VG.
//
// Steps:
//  1. Take the guest's turn and lock the record. Remove a volume that an earlier move has superseded.
//  2. If the run is open, describe its host as the lockspace of the new VG knows it.
//  3. Write the next generation to a new volume, which is tagged only as a copy of the old one (record.Writer.MoveTo).
//  4. Tag the old volume as superseded.
//  5. Give the new volume the tags of the old one, and scan both VGs.
//  6. Make a running guest hold the new volume, and tell the other hosts.
//  7. Erase and remove the old volume.
//
// Commit point: the tag in step 4.
//
// After a crash: before the commit point, the old volume is the record, and the command's repetition reuses the new one.
// After it, any host that meets the superseded tag completes the tags of step 5 (record.Store.Successor), and its note
// follows the record at its next scan. The repetition does steps 6 and 7; without one, the old volume remains.

// MoveRecord moves a record to another VG, whether or not its guest is registered. The guest runs here or nowhere. It
// can be repeated.
func (r *Registry) MoveRecord(ctx context.Context, w activation.Owner, uuid, vg string) error {
	if err := r.inTurn(ctx, uuid, func() error { return r.switchRecord(ctx, w, uuid, vg) }); err != nil {
		return err
	}
	if err := r.syncHolds(ctx, uuid); err != nil {
		return err
	}
	r.AnnounceRecord(ctx, uuid, vg)
	return r.records.RemoveSuperseded(ctx, w, uuid)
}

// switchRecord makes a volume in vg the record of a guest, unless it is there already. The caller has the guest's turn.
func (r *Registry) switchRecord(ctx context.Context, w activation.Owner, uuid, vg string) error {
	// The first check takes no lock, because another host may hold a record that has moved.
	if rec, err := r.records.Read(ctx, uuid, ""); err == nil && rec.Volume.VG == vg {
		return nil
	}
	writer, err := r.records.Open(ctx, w, uuid, "", "")
	if err != nil {
		return err
	}
	if writer.Volume.VG == vg {
		return nil
	}

	if err := r.records.RemoveSuperseded(ctx, w, uuid); err != nil {
		return err
	}
	if err := r.rehost(ctx, writer, vg); err != nil {
		return err
	}
	defer r.Scan(ctx, writer.Volume.VG, vg) // a move that fails may have passed its commit point
	return writer.MoveTo(ctx, vg)
}

// AnnounceRecord makes all hosts locate a record again. They would otherwise do so at their next scan.
func (r *Registry) AnnounceRecord(ctx context.Context, uuid, vg string) {
	r.Scan(ctx, vg)
	r.notify(ctx, vg, syncRequest{UUID: uuid, Scan: true})
}

// rehost adapts an open run to another VG, in whose lockspace its host has another generation. It does not save the record.
func (r *Registry) rehost(ctx context.Context, writer *record.Writer, vg string) error {
	if !writer.Volume.HasTag(model.TagRegistered) {
		return nil
	}
	draft, err := decode(writer.UUID, writer.Record)
	if err != nil {
		return err
	}
	if !draft.Run.Open {
		return nil
	}
	if draft.Run.Host.Name != r.engine.Host || r.liveness(writer.UUID) != running.Alive {
		return inUse("its record says that guest %s runs on %s; wait until it has been restarted, or run %s",
			writer.Name, draft.Run.Host.Name, api.Advise("virtlvm guest stop %s", writer.Name))
	}

	self, err := r.hosts.self(ctx, vg)
	if err != nil {
		return err
	}
	draft.Run.Host = self
	draft.Encode(writer.Sections)
	return nil
}

// traceRecord handles a known guest whose record is no longer in a VG: it has moved, or is not registered any more.
func (r *Registry) traceRecord(ctx context.Context, uuid, from string) error {
	volume, moved, err := r.engine.Catalog.MovedRecord(ctx, uuid, from)
	if err != nil {
		return err
	}
	if !moved {
		r.forget(uuid)
		return nil
	}

	err = r.notes.update(uuid, func(n *note) {
		if n.VG == from {
			n.VG = volume.VG
		}
	})
	r.logFailure(uuid, err)
	return r.scan(ctx, volume.VG, nil, everyRecord)
}
