package guestsync

import (
	"cmp"
	"context"
	"maps"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/running"
)

// stableAfter is how long a restarted guest must run before its restarts are no longer counted.
const stableAfter = 10 * time.Minute

// StoreDefinition implements engine.Registry. libvirt may be waiting for the caller.
func (r *Registry) StoreDefinition(ctx context.Context, uuid string) error {
	if r.memory(uuid).entry.Guest == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	defer r.recheck(uuid)
	return r.inTurn(ctx, uuid, func() error { return r.storeRunning(ctx, uuid, false) })
}

// storeRunning keeps the record of a guest that runs here up to date. It takes over the run after a migration. pull
// fetches the edits of other hosts too. The caller has the guest's turn.
func (r *Registry) storeRunning(ctx context.Context, uuid string, pull bool) error {
	r.releaseRecord(ctx, uuid)
	known := r.memory(uuid)
	noted := r.notes.get(uuid)
	guestHold, held := r.recordHold(uuid)
	snapshot, err := r.Guests.ObserveGuest("", uuid)
	if err != nil {
		return err
	}

	process := snapshot.ByUUID[uuid]
	if held && guestHold.Phase == model.PhaseLent {
		return cmp.Or(r.storeDeparting(ctx, uuid, guestHold), errLater)
	}
	holdsRecord := held && guestHold.Phase == model.PhaseHeld
	hasStarted := process.Alive == running.Alive && process.Job.Async != "start"
	if known.entry.Guest == nil || !holdsRecord || !hasStarted {
		return errLater
	}
	self, err := r.hosts.self(ctx, guestHold.VG())
	if err != nil {
		return err
	}

	// QEMU writes the state files of a migrated guest only when it resumes it.
	inOwnRun := noted.Own && noted.End == nil
	ownsState := inOwnRun || process.State == "running"
	changes, _, err := r.localChanges(uuid, known.entry.Name, ownsState)
	if err != nil {
		return err
	}

	current := currentRun{
		host:   self,
		stable: !known.since.IsZero() && r.engine.Now().Sub(known.since) > stableAfter,
		wanted: !r.stopRequested(noted),
	}
	filesChanged := changes.hasEdit(known.entry.Guest) || changes.hasOtherState(known.entry.Guest)
	devicesChanged := !maps.Equal(deviceIDs(ctx, r.Resolver.Root, known.entry.Guest), known.entry.Guest.Devices)
	if pull || filesChanged || devicesChanged || !current.isStoredIn(known.entry) {
		err := r.lockedUpdate(ctx, uuid, func(draft *recordDraft) error {
			current.storeIn(draft)
			draft.takeState(changes)
			draft.mergeDefinition(changes)
			if pull {
				r.pullEdits(ctx, draft, known.entry.Name, guestHold.VG())
			}
			draft.Devices = deviceIDs(ctx, r.Resolver.Root, draft.Guest)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return r.noteRunning(uuid, changes, ownsState)
}

// currentRun is what the record should say about a guest that runs here.
type currentRun struct {
	host   registration.Host
	stable bool // it has been running for stableAfter
	wanted bool // no command is waiting for its stop
}

// isStoredIn reports whether storeIn would leave the run in a record as it is.
func (c currentRun) isStoredIn(entry registration.Entry) bool {
	run := entry.Guest.Run
	runsHere := run.Open && run.Host == c.host && !stopTagged(entry.Volume, run)
	becameStable := c.stable && len(run.Attempts) > 0
	changed := run.Wanted != c.wanted || run.Starting || becameStable
	return runsHere && !changed
}

// storeIn updates the run in a record. It opens a new one unless this boot of this host has one that is not tagged as stopped.
func (c currentRun) storeIn(draft *recordDraft) {
	run := &draft.Run
	openedHere := run.Open && run.Host.Name == c.host.Name && run.Host.Boot == c.host.Boot
	if !openedHere || stopTagged(draft.volume, *run) {
		run.Begin(c.host)
	}

	run.Host = c.host
	run.Wanted = c.wanted
	run.Starting = false
	if c.stable {
		run.Attempts = nil
	}
}

// pullEdits merges the edits of the other live hosts.
func (r *Registry) pullEdits(ctx context.Context, draft *recordDraft, name, vg string) {
	others := r.hosts.others(ctx, vg, 0) // from a fresh table, because the editor may have just returned
	answers, missing := pullChanges(ctx, r.engine.Remote, changesQuery{UUID: draft.uuid, Name: name}, others, pullTimeout)
	missing.Log(ctx, "fetch the edits of a host") // it keeps them, and offers them again
	for _, answer := range answers {
		draft.mergeDefinition(answer.Value)
	}
}

// noteRunning makes this host's memory and note refer to the stored run, which storeRunning may have just opened.
func (r *Registry) noteRunning(uuid string, changes hostChanges, ownsState bool) error {
	var serial uint64
	r.withGuest(uuid, func(g *guestMemory) {
		g.since = cmp.Or(g.since, r.engine.Now())
		if g.entry.Guest != nil {
			serial = g.entry.Guest.Run.Serial
		}
	})

	return r.noteAgreement(uuid, changes, func(n *note) {
		if r.liveness(uuid) == running.Alive {
			n.End = nil
		} else if n.End != nil { // it has ended meanwhile
			n.End = &runEnd{Serial: serial, Reason: n.End.Reason, To: n.End.To}
		}
		if r.stopRequested(*n) { // the request may have preceded the takeover after a migration
			n.Stop = &stopRequest{Serial: serial, Boot: n.Stop.Boot, Commands: n.Stop.Commands}
		}
		n.Serial = serial
		n.Own = ownsState
	})
}

// hasOtherState reports whether takeState would change the state in the record.
func (c hostChanges) hasOtherState(guest *registration.Guest) bool {
	for name, state := range c.State {
		if state.Item.Exists() && state.Item.Digest != guest.State[name] {
			return true
		}
	}
	return false
}
