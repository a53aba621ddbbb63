package guestsync

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/running"
)

// MoveRecord moves a record to another VG, whether or not its guest is registered. The guest runs here or nowhere. It
// can be repeated.
func (r *Registry) MoveRecord(ctx context.Context, w activation.Work, uuid, vg string) error {
	if err := r.inTurn(ctx, uuid, func() error {
		if rec, err := r.records.Read(ctx, uuid, ""); err == nil && rec.Volume.VG == vg { // another host may hold it by now
			return nil
		}
		wr, err := r.records.Open(ctx, w, uuid, "", "")
		if err != nil || wr.Volume.VG == vg {
			return err
		}
		if err := r.records.RemoveSuperseded(ctx, w, uuid); err != nil {
			return err
		}
		if err := r.rehost(ctx, wr, vg); err != nil {
			return err
		}
		defer r.Scan(ctx, wr.Volume.VG, vg)
		return wr.MoveTo(ctx, vg)
	}); err != nil {
		return err
	}
	if err := r.settle(ctx, uuid); err != nil {
		return err
	}
	r.AnnounceRecord(ctx, uuid, vg)
	return r.records.RemoveSuperseded(ctx, w, uuid)
}

// AnnounceRecord makes all hosts locate a record again. They would otherwise do so at their next scan.
func (r *Registry) AnnounceRecord(ctx context.Context, uuid, vg string) {
	r.Scan(ctx, vg)
	r.notify(ctx, vg, syncRequest{UUID: uuid, Scan: true})
}

// rehost adapts an open run to another VG, in whose lockspace its host has another generation.
func (r *Registry) rehost(ctx context.Context, wr *record.Writer, vg string) error {
	if !wr.Volume.HasTag(model.TagRegistered) {
		return nil
	}
	d, err := decode(wr.UUID, wr.Record)
	if err != nil || !d.Run.Open {
		return err
	}
	if d.Run.Host.Name != r.engine.Host || r.liveness(wr.UUID) != running.Alive {
		return inUse("its record says that guest %s runs on %s; wait until it has been restarted, or run 'virtlvm guest stop'", wr.Name, d.Run.Host.Name)
	}
	d.Run.Host, err = r.hosts.self(ctx, vg)
	d.Encode(wr.Sections)
	return err
}

// followRecord handles a known guest whose record is no longer in a VG: it has moved, or is not registered any more.
func (r *Registry) followRecord(ctx context.Context, uuid, from string) error {
	v, moved, err := r.engine.Catalog.MovedRecord(ctx, uuid, from)
	if err != nil {
		return err
	}
	if !moved {
		r.forget(uuid)
		return nil
	}
	r.logFailure(uuid, r.notes.update(uuid, func(n *note) {
		if n.VG == from {
			n.VG = v.VG
		}
	}))
	return r.scan(ctx, v.VG, nil)
}
