package guestsync

import (
	"cmp"
	"context"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/running"
)

// stableAfter is how long a restarted guest must run before its restarts are no longer counted.
const stableAfter = 10 * time.Minute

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
	r.releaseRecord(ctx, uuid)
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
	stable := !m.since.IsZero() && r.engine.Now().Sub(m.since) > stableAfter
	wanted := !r.stopRequested(n)
	change := func(d *recordDraft) error {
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
			for _, reply := range r.pullChanges(ctx, uuid, m.entry.Name, r.hosts.others(ctx, h.VG(), 0), pullTimeout) { // the editor may have just returned
				d.mergeDefinition(reply.hostChanges)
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
	r.withGuest(uuid, func(g *guestMemory) {
		if g.since = cmp.Or(g.since, r.engine.Now()); g.entry.Guest != nil {
			serial = g.entry.Guest.Run.Serial
		}
	})
	return r.noteAgreement(uuid, c, func(n *note) {
		if r.liveness(uuid) == running.Alive {
			n.End = nil
		} else if n.End != nil { // it has ended meanwhile
			n.End = &runEnd{Serial: serial, Reason: n.End.Reason, To: n.End.To}
		}
		if r.stopRequested(*n) { // the request may have preceded the takeover after a migration
			n.Stop = &stopRequest{Serial: serial, Boot: n.Stop.Boot, Commands: n.Stop.Commands}
		}
		n.Serial, n.Own = serial, own
	})
}

func differs(c hostChanges, g *registration.Guest) bool {
	for name, s := range c.State {
		if s.Item.Exists() && s.Item.Digest != g.State[name] {
			return true
		}
	}
	return false
}
