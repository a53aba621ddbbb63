package guestsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// stableAfter is how long a restarted guest must run before its restarts are no longer counted.
const stableAfter = 10 * time.Minute

// errLater means that a guest is starting, stopping or migrating here, and must be reconciled afterwards.
var errLater = errors.New("the guest is in transition")

// reconcile stores this host's changes to a guest and installs those of others. pull fetches other hosts' edits too,
// if the guest runs here.
func (r *Registry) reconcile(ctx context.Context, uuid string, pull bool) error {
	e := r.memory(uuid).entry
	if e.Guest == nil || e.Err != nil {
		return e.Err
	}
	if n := r.notes.get(uuid); n.ID == e.Guest.ID && e.Generation < n.Generation {
		return undetermined("the record %s is older than one that this host has seen; if the storage was restored, unregister the guest and register it again", e.Volume.Name())
	}
	if err := r.dropOverruled(ctx, e); err != nil {
		return err
	}
	stored := r.store(ctx, e, pull)
	offered := errors.Join(r.offerEdit(ctx, uuid, stored), r.offerStop(ctx, uuid))
	e = r.memory(uuid).entry
	if e.Guest == nil {
		return stored
	}
	var kept error
	for _, c := range e.Guest.Conflicts {
		kept = errors.Join(kept, r.keepCopy(e.Name, c))
	}
	if record.Locked(stored) {
		stored = errLater
	}
	dropped := r.dropOutdatedImage(ctx, e)
	installed := r.installDefinition(ctx, e)
	fetched := r.fetchState(ctx, uuid)
	return cmp.Or(dropped, installed, offered, kept, fetched, stored)
}

// store writes what the record lacks, if this host can lock it.
func (r *Registry) store(ctx context.Context, e registration.Entry, pull bool) error {
	snap, err := r.observe(e.UUID)
	if err != nil {
		return err
	}
	if snap.Liveness(e.UUID, "") != running.Gone {
		return r.inTurn(ctx, e.UUID, func() error { return r.storeRunning(ctx, e.UUID, pull) })
	}
	if r.inTransition(e.UUID) {
		return errLater
	}
	if err := r.noteMigration(ctx, e.UUID); err != nil {
		return err
	}
	ended, err := r.endOf(ctx, e)
	if err != nil {
		return err
	}
	if ended != nil { // other hosts wait for that, and the record's lock needs the journal
		r.Reserve(ctx)
	}
	return r.inTurn(ctx, e.UUID, func() error {
		r.release(ctx, e.UUID)
		if r.inTransition(e.UUID) || r.memory(e.UUID).entry.Generation != e.Generation {
			return errLater
		}
		return r.storeStopped(ctx, e, ended)
	})
}

// inTransition reports whether a guest that was not running has a QEMU or holds volumes now.
func (r *Registry) inTransition(uuid string) bool {
	return r.liveness(uuid) != running.Gone || len(r.e.Holds.HoldsBy(uuid)) > 0
}

// storeDefinition is layers.Guard.StoreDefinition. libvirt may be waiting for the caller.
func (r *Registry) storeDefinition(ctx context.Context, uuid string) error {
	if r.memory(uuid).entry.Guest == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	defer r.recheck(uuid)
	return r.inTurn(ctx, uuid, func() error { return r.storeRunning(ctx, uuid, false) })
}

// storeRunning keeps the record of a guest that runs here up to date. It takes over the run after a migration.
func (r *Registry) storeRunning(ctx context.Context, uuid string, pull bool) error {
	r.release(ctx, uuid)
	m, n := r.memory(uuid), r.notes.get(uuid)
	h, held := r.recordHold(uuid)
	held = held && m.entry.Guest != nil
	snap, err := r.Guests.Observe()
	g := snap.ByUUID[uuid]
	if err != nil || !held || h.Phase != model.PhaseHeld || g.Alive != running.Alive || g.Job.Async == "start" {
		return cmp.Or(err, errLater)
	}
	self, err := r.hosts.self(ctx, h.VG())
	if err != nil {
		return err
	}
	// QEMU writes the state files of a migrated guest only when it resumes it.
	own := n.Own && n.End == nil || g.State == "running"
	c, _, err := r.localChanges(uuid, m.entry.Name, own)
	if err != nil {
		return err
	}
	stable := !m.since.IsZero() && r.e.Now().Sub(m.since) > stableAfter
	wanted := !r.stopRequested(n)
	change := func(d *draft) error {
		if !d.Run.Open || d.Run.Host.Name != self.Name || d.Run.Host.Boot != self.Boot || stopTagged(d.volume, d.Run) {
			d.Run.Begin(self)
		}
		d.Run.Host = self
		d.Run.Wanted = wanted
		d.Run.Starting = false
		if stable {
			d.Run.Attempts = nil
		}
		d.takeState(c)
		d.mergeDefinition(c)
		if pull {
			for _, reply := range r.pull(ctx, uuid, m.entry.Name, r.hosts.others(ctx, h.VG(), 0), pullTimeout) { // the editor may have just returned
				d.mergeDefinition(reply.changes)
			}
		}
		return nil
	}
	known := m.entry.Guest
	filesChanged := pull || c.hasEdit(known) || differs(c, known)
	runsHere := known.Run.Open && known.Run.Host == self && !stopTagged(m.entry.Volume, known.Run)
	becameStable := stable && len(known.Run.Attempts) > 0
	runChanged := known.Run.Wanted != wanted || known.Run.Starting || becameStable
	if filesChanged || !runsHere || runChanged {
		if err := r.lockedUpdate(ctx, uuid, change); err != nil {
			return err
		}
	}
	var serial uint64
	r.with(uuid, func(g *guest) {
		if g.since = cmp.Or(g.since, r.e.Now()); g.entry.Guest != nil {
			serial = g.entry.Guest.Run.Serial
		}
	})
	return r.agree(uuid, c, func(n *note) {
		if r.liveness(uuid) == running.Alive {
			n.End = nil
		} else if n.End != nil { // it has ended meanwhile
			n.End = &end{Serial: serial, Reason: n.End.Reason, To: n.End.To}
		}
		if r.stopRequested(*n) { // the request may have preceded the takeover after a migration
			n.Stop = &stopRequest{Serial: serial, Boot: n.Stop.Boot, Commands: n.Stop.Commands}
		}
		n.Serial, n.Own = serial, own
	})
}

func differs(c changes, g *registration.Guest) bool {
	for name, s := range c.State {
		if s.Item.Exists() && s.Item.Digest != g.State[name] {
			return true
		}
	}
	return false
}

// endOf returns how the open run ended, if this host knows or is responsible for finding out.
func (r *Registry) endOf(ctx context.Context, e registration.Entry) (*end, error) {
	run, n := e.Guest.Run, r.notes.get(e.UUID)
	ended := end{Serial: run.Serial}
	noted := n.ID == e.Guest.ID && n.End != nil && n.End.Serial == run.Serial
	if noted {
		ended = *n.End
	}
	responsible := run.Host.Name == r.e.Host
	switch {
	case !run.Open, !responsible && (!noted || ended.Arriving || ended.Reason == registration.EndMigrated):
		return nil, nil //nolint:nilnil // there is nothing to close
	case ended.Reason != "":
		return &ended, nil
	case run.Host.Boot != r.e.BootID && run.Host.Boot != "" && responsible:
		ended.Reason = registration.EndHostFailed
		return &ended, nil
	}
	var err error
	if ended.Reason, err = r.shutoffReason(ctx, e.UUID); err == nil && ended.Reason == "" {
		err = errLater
	}
	if err != nil {
		return nil, err
	}
	n.Leaving.explain(&ended, r.e.Uptime())
	r.logFailure(e.UUID, r.notes.update(e.UUID, func(n *note) {
		if n.ID == e.Guest.ID && !r.inTransition(e.UUID) {
			n.End = &ended
		}
	}))
	return &ended, nil
}

// storeStopped writes this host's changes to the record of a guest that does not run here.
func (r *Registry) storeStopped(ctx context.Context, e registration.Entry, ended *end) error {
	c, local, err := r.localChanges(e.UUID, e.Name, true)
	if err != nil {
		return err
	}
	run := r.withImage(local.domain, e.Guest)
	// While another host runs the guest, its state supersedes whatever was changed here.
	state := c.hasState(e.Guest) && (!e.Guest.Run.Open || ended != nil)
	if ended != nil || state || c.hasEdit(e.Guest) || run.SavedOn() != e.Guest.Run.SavedOn() {
		err = r.lockedUpdate(ctx, e.UUID, func(d *draft) error {
			if d.Run.Open && (ended == nil || ended.Serial != d.Run.Serial) {
				d.mergeDefinition(c)
				return nil
			}
			d.mergeStopped(c)
			r.closeRun(ctx, d, ended)
			d.Run = r.withImage(local.domain, d.Guest)
			return nil
		})
	}
	return errors.Join(err, r.agree(e.UUID, c, func(n *note) {
		// Until the destination has opened a run, this host may have the newest state.
		if !n.leftBehind() || n.End.Serial == e.Guest.Run.Serial && (e.Guest.Run.Open || state) {
			return
		}
		// What the guest has left here is neither an edit nor a conflict.
		for name, s := range c.State {
			n.agreeOn(name, s.path, registration.Superseded(s.Item.Digest))
		}
		n.Own = false
	}))
}

// offerEdit asks the holder of the record to fetch an edit that this host could not store. If that fails too, it tags
// the record, which needs no lock, so that no host starts the guest without the edit.
func (r *Registry) offerEdit(ctx context.Context, uuid string, stored error) error {
	pending := func() (registration.Entry, bool) {
		e := r.memory(uuid).entry
		c, _, err := r.localChanges(uuid, e.Name, false)
		return e, err == nil && e.Guest != nil && c.hasEdit(e.Guest)
	}
	e, waits := pending()
	if waits && record.Locked(stored) {
		r.notify(ctx, e.Volume.VG, syncRequest{UUID: uuid, Pull: true})
		r.reread(ctx, uuid)
		e, waits = pending()
	}
	tag := []string{model.TagEdited + r.e.Host}
	switch tagged := slices.Contains(editors(e.Volume), r.e.Host); {
	case waits && stored != nil && !errors.Is(stored, errLater):
		var err error
		if !tagged {
			err = r.retag(ctx, e, tag, nil)
		}
		if record.Locked(stored) {
			stored = errors.New("its record is locked, and the holder is migrating it or does not respond")
		}
		return errors.Join(fmt.Errorf("the edit of its definition on this host is not stored yet: %w", stored), err)
	case !waits && tagged:
		return r.retag(ctx, e, nil, tag)
	}
	return nil
}

func (r *Registry) retag(ctx context.Context, e registration.Entry, add, del []string) error {
	err := r.e.Editor.Retag(ctx, work(e.UUID), e.Volume, add, del)
	if v, ok := r.e.Catalog.CachedRecord(e.UUID); ok {
		r.with(e.UUID, func(g *guest) { g.entry.Volume = v })
	}
	return err
}

// fetchState installs the state of a stopped guest, so that snapshots, clones and backups on this host include it.
func (r *Registry) fetchState(ctx context.Context, uuid string) error {
	return r.inTurn(ctx, uuid, func() error {
		m := r.memory(uuid)
		e := m.entry
		if e.Guest == nil || r.inTransition(uuid) || r.runsElsewhere(ctx, e) {
			return nil
		}
		c, local, err := r.localChanges(uuid, e.Name, true)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(local.state, func(l gueststate.Location) bool { return c.State[l.Name].Item.Digest != e.Guest.State[l.Name] }) {
			rec, err := r.records.ReadChanged(ctx, e.Volume, m.segments, 0)
			if err != nil {
				return err
			}
			d, err := decode(uuid, rec)
			if err != nil || rec.Generation != e.Generation {
				adopted := r.adopt(uuid, rec)
				return cmp.Or(err, adopted, errLater)
			}
			if err := r.installState(d, local, c); err != nil {
				return err
			}
		}
		return r.agree(uuid, c, nil)
	})
}

// runsElsewhere reports whether the run of a guest that is not here may still be going on.
func (r *Registry) runsElsewhere(ctx context.Context, e registration.Entry) bool {
	if !e.Guest.Run.Open {
		return false
	}
	table, err := r.hosts.table(ctx, e.Volume.VG, recent)
	tolerate.Log(ctx, "read the hosts of a lockspace", err) // unknown is not lost
	lost, _ := e.Guest.Run.Host.Lost(table)
	return !lost || e.Guest.Run.Host.Name == r.e.Host
}
