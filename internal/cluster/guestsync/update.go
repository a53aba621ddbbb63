package guestsync

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/domain"
)

// recordDraft is a record that is being read or changed.
type recordDraft struct {
	*registration.Guest
	uuid     string
	volume   model.Volume
	sections registration.Sections
}

func registryWork(uuid string) activation.Work {
	return activation.Work{Key: model.RegistryKey(uuid), Guest: uuid}
}

// recordHold returns the guest's own hold on its record.
func (r *Registry) recordHold(uuid string) (model.Hold, bool) {
	current, _ := r.engine.Catalog.CachedRecord(uuid)
	for _, h := range r.engine.Holds.HoldsBy(uuid) {
		if h.IsRecord() && h.Phase != model.PhaseEnding && !current.CopyOf(model.Volume{ID: h.Volume}) {
			return h, true
		}
	}
	return model.Hold{}, false
}

// volumeOf completes a hold with the metadata that growing the record needs.
func (r *Registry) volumeOf(h model.Hold) model.Volume {
	if v, ok := r.engine.Catalog.CachedRecord(h.Owner); ok && v.ID == h.Volume {
		return v
	}
	return h.Target()
}

// lockedUpdate changes a record under the guest's lock or, if the guest is not here, under one that it acquires for
// the moment. The caller has the guest's turn.
func (r *Registry) lockedUpdate(ctx context.Context, uuid string, change func(*recordDraft) error) error {
	if h, held := r.recordHold(uuid); held {
		v := r.volumeOf(h)
		a, err := r.engine.Observer.StateOf(ctx, v)
		if err != nil {
			return err
		}
		if h.Phase != model.PhaseHeld || !a.Is(model.ModeEX) {
			return inUse("the record %s is not locked exclusively on %s, as happens during a migration; try again", v.Name(), r.engine.Host)
		}
		return r.updateRecord(ctx, uuid, v, change)
	}
	w, v := registryWork(uuid), r.memory(uuid).entry.Volume
	if v.VG == "" {
		return api.NewError(api.KindNotFound, "the guest is not registered")
	}
	// Checking first spares the holder the request to release the volume.
	if err := r.engine.Commands.Free(ctx, w, v, model.RoleMirror); err != nil {
		return err
	}
	defer r.releaseRecord(ctx, uuid)
	v, err := r.engine.Commands.Acquire(ctx, w, v.Name(), model.RoleMirror)
	if err != nil {
		return err
	}
	if !v.HasTag(model.TagRegistered) {
		return api.NewError(api.KindNotFound, "the guest is not registered")
	}
	return r.updateRecord(ctx, uuid, v, change)
}

// releaseRecord ends the registry's own hold on a record, including one that a previous daemon has left.
func (r *Registry) releaseRecord(ctx context.Context, uuid string) {
	w := registryWork(uuid)
	if !r.engine.Holds.Any(func(h model.Hold) bool { return h.Owner == w.Owner() && hold.StateOf(h) != hold.Releasing }) {
		return
	}
	if err := r.engine.Commands.ReleaseHolds(context.WithoutCancel(ctx), w.Key); err != nil {
		r.engine.Log.Warn("cannot release a guest record yet; will retry", "guest", uuid, "err", err)
	}
}

// updateRecord reads a record that is active here, and saves what change has altered, even if change fails. Only a caller
// that knows the lock to be exclusive may alter anything.
func (r *Registry) updateRecord(ctx context.Context, uuid string, v model.Volume, change func(*recordDraft) error) error {
	if v.Retired() {
		return record.ErrMoved
	}
	wr, err := r.records.OpenHeld(ctx, registryWork(uuid), v)
	if err != nil {
		return err
	}
	d, err := decode(uuid, wr.Record)
	if err != nil {
		return err
	}
	before, visible := maps.Clone(wr.Sections), d.visible()
	previous := d.Definition
	refusal := change(d)
	if d.Definition.Digest != previous.Digest {
		keep := r.keepEarlier(uuid, previous)
		if slices.Contains(d.Earlier, d.Definition.Digest) { // going back may be the result of a restored backup
			if keep == nil {
				keep = r.keepCopy(wr.Name, previous)
			}
		}
		if keep != nil {
			return keep
		}
	}
	if !d.Run.Open && d.Run.SavedOn() == "" && !maps.EqualFunc(before, d.encoded(), bytes.Equal) {
		followed := d.FollowFirmware(d.sections)
		refusal = cmp.Or(refusal, followed)
	}
	d.Encode(wr.Sections)
	if !maps.EqualFunc(before, wr.Sections, bytes.Equal) {
		if dom, err := domain.Parse([]byte(d.Definition.XML)); err == nil {
			wr.Name = dom.Name
		}
		if err := wr.Save(ctx); err != nil {
			return err
		}
	}
	if d.visible() != visible {
		r.withGuest(uuid, func(g *guestMemory) { g.announce = true })
		r.kicked.Set()
	}
	adopted := r.adopt(uuid, wr.Record)
	return cmp.Or(refusal, adopted)
}

func (d *recordDraft) encoded() registration.Sections {
	d.Encode(d.sections)
	return d.sections
}

// visible summarizes what other hosts act on. They fetch state only from a closed run.
func (d *recordDraft) visible() string {
	state, host := d.State, ""
	if d.Run.Open {
		state = nil
	}
	if d.Run.Open && d.HA != nil && (d.HA.Apart != "" || d.Run.Host.Boot == "") { // the latter after a handover
		host = d.Run.Host.Name
	}
	return fmt.Sprint(d.Definition.Digest, d.ConflictHosts(), d.HA, host, state, d.Run.Wanted && !d.Run.Open,
		d.Run.Restarts(), d.Run.Refusals(), d.Run.SavedOn(), d.Run.End == registration.EndRebooting)
}

func decode(uuid string, rec record.Record) (*recordDraft, error) {
	g, err := registration.Decode(rec.Sections)
	if err != nil {
		return nil, api.WrapError(api.KindOf(err), fmt.Sprintf("cannot read the guest record %s: %v", rec.Volume.Name(), err), err)
	}
	return &recordDraft{g, uuid, rec.Volume, rec.Sections}, nil
}

// adopt makes a generation of a record the known one, unless a newer one is known.
func (r *Registry) adopt(uuid string, rec record.Record) error {
	d, err := decode(uuid, rec)
	if err != nil {
		return err
	}
	intent, _ := rec.Unfinished() //nolint:errcheck // a recovery reports the error
	r.withGuest(uuid, func(g *guestMemory) {
		if !g.entry.Volume.CopyOf(rec.Volume) && (g.entry.Volume.ID != rec.Volume.ID || rec.Generation >= g.entry.Generation) {
			g.entry = registration.Entry{UUID: uuid, Name: rec.Name, Volume: rec.Volume, Generation: rec.Generation, Guest: d.Guest}
			g.unfinished = intent.Command != ""
		}
	})
	if d.HA != nil && (d.Run.Wanted && !d.Run.Open || d.HA.Apart != "") {
		r.Interrupted.Set()
	}
	return nil
}

func (r *Registry) retag(ctx context.Context, e registration.Entry, add, del []string) error {
	err := r.engine.Editor.Retag(ctx, registryWork(e.UUID), e.Volume, add, del)
	if v, ok := r.engine.Catalog.CachedRecord(e.UUID); ok {
		r.withGuest(e.UUID, func(g *guestMemory) { g.entry.Volume = v })
	}
	return err
}
