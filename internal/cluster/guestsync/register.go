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

// Register stores this host's copy of a guest in its record, which it creates in vg if necessary. The guest runs here,
// or the command holds its disks. The tag is the commit point.
func (r *Registry) Register(ctx context.Context, w activation.Work, uuid, name, vg string) (err error) {
	wr, err := r.records.Open(ctx, w, uuid, name, vg)
	if err != nil {
		return err
	}
	if err := r.CheckNotDeleted(uuid); err != nil {
		return err
	}
	if !wr.Volume.HasTag(model.TagRegistered) {
		if err := r.writeRegistration(ctx, wr); err != nil {
			return err
		}
		if err := r.engine.Editor.Retag(ctx, w, wr.Volume, []string{model.TagRegistered}, nil); err != nil {
			return err
		}
	}
	if err := r.settle(ctx, uuid); err != nil {
		return err
	}
	// The record is complete, so all hosts can read it at once.
	missed := make(chan map[string]error, 1)
	go func(ctx context.Context) {
		defer close(missed)
		missed <- r.notify(ctx, wr.Volume.VG, syncRequest{UUID: uuid, Scan: true})
	}(r.engine.Branch(ctx, "announces "+uuid))
	r.Scan(ctx, wr.Volume.VG)
	err = r.Refresh(ctx, uuid)
	warnHosts(ctx, <-missed, "does not have its definition yet")
	return err
}

func (r *Registry) writeRegistration(ctx context.Context, wr *record.Writer) error {
	c, local, err := r.localChanges(wr.UUID, wr.Name, true)
	if err != nil {
		return err
	}
	if local.domain == nil {
		return api.NewError(api.KindNotFound, "it is not defined on "+r.engine.Host)
	}
	// A copy elsewhere that is older than this moment predates the registration.
	c.Definition.Time = r.engine.Now().UTC()
	d := &recordDraft{Guest: &registration.Guest{Version: registration.Version, ID: rand.Text(), Definition: c.Definition}, sections: wr.Sections}
	registration.Remove(wr.Sections)
	d.takeState(c)
	if r.liveness(wr.UUID) != running.Gone {
		self, err := r.hosts.self(ctx, wr.Volume.VG)
		if err != nil {
			return err
		}
		d.Run.Begin(self)
		d.Run.Wanted = true
	}
	d.Run = r.runWithImage(local.domain, d.Guest)
	d.Encode(wr.Sections)
	return wr.Save(ctx)
}

// settle makes a running guest hold its record or release it, even if it has only just started.
func (r *Registry) settle(ctx context.Context, uuid string) error {
	r.engine.Tracker.Sync(ctx, uuid)
	return r.engine.Adopter.Settle(ctx, uuid)
}
