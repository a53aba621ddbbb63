package guestsync

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// Lookup returns a registered guest by name or UUID, as it was last read.
func (r *Registry) Lookup(guest string) (e registration.Entry, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.guests[guest]; g != nil && g.entry.Volume.VG != "" {
		return g.entry, true
	}
	for uuid, g := range r.guests {
		if g.entry.Name == guest && g.entry.Volume.VG != "" && (!found || uuid < e.UUID) {
			e, found = g.entry, true
		}
	}
	return e, found
}

// Registered is Lookup for a decision. A command that continues after a boot can precede the first scan, so until then, any
// listing of the guest's record counts, and so does this host's note.
func (r *Registry) Registered(guest string) bool {
	if _, found := r.Lookup(guest); found {
		return true
	}
	if r.complete.Load() || checkUUID(guest) != nil {
		return false
	}
	_, listed := r.e.Catalog.CachedRecord(guest)
	return listed || r.notes.get(guest).VG != ""
}

// Members reads the records of the guests in keep-apart groups again, and returns the hosts that run them, by group.
func (r *Registry) Members(ctx context.Context) placement.Groups {
	groups := placement.Groups{}
	for _, e := range r.Entries() {
		if e.Policy().Apart == "" {
			continue
		}
		r.reread(ctx, e.UUID)
		if e = r.memory(e.UUID).entry; e.Guest != nil && e.Guest.Run.Open {
			groups.Put(e.Policy().Apart, e.Name, e.Guest.Run.Host.Name)
		}
	}
	return groups
}

// Rescan reads all records again.
func (r *Registry) Rescan(ctx context.Context) {
	r.complete.Store(r.Scan(ctx, r.e.Scope.KnownVGs()...))
	r.followNotices(ctx)
	r.followEndings(ctx)
}

// Discover lists the records if that has not succeeded yet, as after a boot. It fails rather than let guests that this
// host knows to be registered go missing from a listing.
func (r *Registry) Discover(ctx context.Context) error {
	if err := r.e.Signals.AwaitReady(ctx); err != nil || r.complete.Load() {
		return err
	}
	r.Rescan(ctx)
	for uuid, vg := range r.notes.all() {
		if problem := r.e.Health.Problem(topicScan + vg); problem != "" && r.memory(uuid).entry.Volume.VG == "" {
			return undetermined("%s; try again, or ask another host with --host", problem)
		}
	}
	return nil
}

// Refresh brings this host's copy of a guest, given by name or UUID, up to date. It ignores an unregistered guest.
func (r *Registry) Refresh(ctx context.Context, guest string) error {
	e, registered := r.Lookup(guest)
	if !registered {
		return nil
	}
	r.reread(ctx, e.UUID)
	return r.report(e.UUID, r.reconcile(ctx, e.UUID, false))
}

// Change alters the registration of a guest that runs here or nowhere, and tells the other hosts.
func (r *Registry) Change(ctx context.Context, uuid string, change func(*registration.Guest) error) error {
	return r.changeDraft(ctx, uuid, func(d *draft) error { return change(d.Guest) })
}

func (r *Registry) changeDraft(ctx context.Context, uuid string, change func(*draft) error) error {
	err := r.inTurn(ctx, uuid, func() error { return r.lockedUpdate(ctx, uuid, change) })
	r.announce(ctx, uuid)
	r.recheck(uuid)
	return err
}

// SetStopped records that a guest which runs nowhere is not to be restarted.
func (r *Registry) SetStopped(ctx context.Context, uuid string) error {
	r.reread(ctx, uuid)
	if e := r.memory(uuid).entry; e.Guest == nil || !e.Guest.Run.Wanted {
		return nil
	}
	return r.Change(ctx, uuid, func(g *registration.Guest) error {
		if r.inTransition(uuid) {
			return inUse("it has just been started on %s; repeat the command", r.e.Host)
		}
		g.Run.Stop()
		return nil
	})
}

// Publish stores a definition that a command has just changed on this host. withState also replaces all state by
// this host's, including its absence. It ignores an unregistered guest.
func (r *Registry) Publish(ctx context.Context, uuid string, withState bool) error {
	e, registered := r.Lookup(uuid)
	if !registered {
		return nil
	}
	c, _, err := r.localChanges(uuid, e.Name, withState)
	if err != nil {
		return err
	}
	err = r.changeDraft(ctx, uuid, func(d *draft) error {
		d.mergeDefinition(c)
		if withState {
			for name := range maps.Clone(d.State) {
				d.SetItem(d.sections, name, gueststate.Item{})
			}
			d.takeState(c)
			d.AdoptFirmware(c.Definition)
		}
		return nil
	})
	if record.Locked(err) && !withState { // the guest's host must have the edit before it makes the next one
		err = r.offerEdit(ctx, uuid, err)
	}
	if err != nil {
		return err
	}
	return r.agree(uuid, c, nil)
}

// Resolve ends a conflict between edits in favour of one host's, or of the stored definition if host is empty. It also
// stops waiting for the edits of hosts that do not respond.
func (r *Registry) Resolve(ctx context.Context, uuid, host string) error {
	e := r.memory(uuid).entry
	err := r.Change(ctx, uuid, func(g *registration.Guest) error {
		for _, d := range append(slices.Clone(g.Conflicts), g.Definition) {
			if err := r.keepCopy(e.Name, d); err != nil {
				return err
			}
			if d.Host == host && !g.CanTake(d) {
				return inUse("the edit from %s renames the guest, which is running or saved; shut it down first", host)
			}
		}
		if len(g.Conflicts) > 0 && !g.Resolve(host) && (host != g.Definition.Host || !g.Resolve("")) {
			return api.Errorf(api.KindBadRequest, "there is no conflicting edit from %s", host)
		}
		return nil
	})
	if tags := e.Volume.TagsWith(model.TagEdited); err == nil && len(tags) > 0 {
		err = r.retag(ctx, e, nil, tags)
	}
	refreshed := r.Refresh(ctx, uuid)
	return cmp.Or(err, refreshed)
}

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
		if err := r.create(ctx, wr); err != nil {
			return err
		}
		if err := r.e.Editor.Retag(ctx, w, wr.Volume, []string{model.TagRegistered}, nil); err != nil {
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
	}(r.e.Branch(ctx, "announces "+uuid))
	r.Scan(ctx, wr.Volume.VG)
	err = r.Refresh(ctx, uuid)
	warnHosts(ctx, <-missed, "does not have its definition yet")
	return err
}

func (r *Registry) create(ctx context.Context, wr *record.Writer) error {
	c, local, err := r.localChanges(wr.UUID, wr.Name, true)
	if err != nil {
		return err
	}
	if local.domain == nil {
		return api.NewError(api.KindNotFound, "it is not defined on "+r.e.Host)
	}
	// A copy elsewhere that is older than this moment predates the registration.
	c.Definition.Time = r.e.Now().UTC()
	d := &draft{Guest: &registration.Guest{Version: registration.Version, ID: rand.Text(), Definition: c.Definition}, sections: wr.Sections}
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
	d.Run = r.withImage(local.domain, d.Guest)
	d.Encode(wr.Sections)
	return wr.Save(ctx)
}

// Unregister removes the registration from a record, even a damaged one, and leaves the newest copy on this host.
func (r *Registry) Unregister(ctx context.Context, w activation.Work, uuid, volume string) (err error) {
	v, err := r.e.Commands.Acquire(ctx, w, volume, model.RoleMirror)
	if err != nil {
		return err
	}
	wr, unread := r.records.OpenHeld(ctx, w, v)
	if unread != nil && !record.IsDamaged(unread) {
		return unread
	}
	if unread == nil && v.HasTag(model.TagRegistered) {
		if err := r.keepNewest(ctx, uuid, wr.Record); err != nil {
			return err
		}
	}
	ending := endingKept
	if unread != nil {
		ending = endingAbandoned
	}
	if err := r.keep(uuid, ending); err != nil {
		return err
	}
	if err := r.e.Editor.Retag(ctx, w, v, nil, slices.Concat(v.TagsWith(model.TagEdited), v.TagsWith(model.TagStopped), []string{model.TagRegistered})); err != nil {
		return err
	}
	r.forget(uuid)
	if unread != nil {
		api.Warn(ctx, api.WarnState, r.e.Host, "its record was unreadable, so check its definition and state on %s", r.e.Host)
		return r.discard(ctx, w, uuid, v)
	}
	warnHosts(ctx, r.notify(ctx, v.VG, syncRequest{UUID: uuid, Scan: true, Withdraw: true}), "may still have a copy of its definition")
	registration.Remove(wr.Sections)
	if err := wr.Save(ctx); err != nil {
		return err
	}
	if err := r.settle(ctx, uuid); err != nil {
		return err
	}
	if _, held := r.recordHold(uuid); held { // a job of the guest postpones the release; an empty record is harmless
		return nil
	}
	return wr.RemoveIfEmpty(ctx)
}

// settle makes a running guest hold its record or release it, even if it has only just started.
func (r *Registry) settle(ctx context.Context, uuid string) error {
	r.e.Tracker.Sync(ctx, uuid)
	return r.e.Adopter.Settle(ctx, uuid)
}

// keepNewest makes sure that this host has the stored definition and state before they are removed.
func (r *Registry) keepNewest(ctx context.Context, uuid string, rec record.Record) error {
	d, err := decode(uuid, rec)
	if api.KindOf(err) == api.KindUnsupported {
		return err
	} else if err != nil {
		return nil //nolint:nilerr // there is nothing to keep
	}
	if err := r.adopt(uuid, rec); err != nil {
		return err
	}
	for _, c := range d.Conflicts {
		if err := r.keepCopy(rec.Name, c); err != nil {
			return err
		}
	}
	e := r.memory(uuid).entry
	if err := errors.Join(r.dropOutdatedImage(ctx, e), r.installDefinition(ctx, e)); err != nil {
		return err
	}
	return r.inTurn(ctx, uuid, func() error {
		if r.inTransition(uuid) {
			return nil
		}
		c, local, err := r.localChanges(uuid, rec.Name, true)
		if err != nil {
			return err
		}
		if err := r.installState(d, local, c); err != nil {
			return err
		}
		return r.agree(uuid, c, nil)
	})
}

// discard removes a damaged record, unless snapshots depend on it or the guest still holds it.
func (r *Registry) discard(ctx context.Context, w activation.Work, uuid string, v model.Volume) error {
	if err := r.settle(ctx, uuid); err != nil {
		return err
	}
	all, err := r.e.Catalog.ManagedVolumes(ctx)
	if err == nil && !slices.ContainsFunc(all, func(v model.Volume) bool { return v.HasTag(model.TagLayer + uuid) }) {
		err = r.records.Discard(ctx, w, v)
	}
	r.notify(ctx, v.VG, syncRequest{UUID: uuid, Scan: true})
	return err
}

func warnHosts(ctx context.Context, failed map[string]error, consequence string) {
	for _, host := range slices.Sorted(maps.Keys(failed)) {
		api.Warn(ctx, api.WarnNotUpdated, host, "%s %s (%s)", host, consequence, executor.PeerMessage(failed[host]))
	}
}
