package guestsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/running"
)

const (
	// pollInterval bounds how long a change to a definition, or to the state of a running guest, goes unnoticed.
	pollInterval = time.Second
	// Pauses before a reconciliation is repeated because the guest was in transition, or because it has failed.
	retryPause   = 3 * time.Second
	failurePause = 15 * time.Second
)

// Run reconciles registered guests until ctx ends. It lists their records at every interval, and otherwise only
// watches local files.
func (r *Registry) Run(ctx context.Context, interval time.Duration) {
	workers := env.NewWorkers(r.engine.Env)
	defer workers.Wait()

	var lastScan time.Duration // uptime; 0 requests a scan
	var lastHandover time.Duration
	var lastFingerprint string
	var turn int
	for ctx.Err() == nil {
		pause := r.scanInterval(interval)
		if lastScan == 0 || r.engine.Uptime()-lastScan >= pause {
			selects := everyRecord
			if lastScan != 0 && r.complete.Load() { // otherwise this host may have missed many changes
				turn++
				selects = inRotation(r.engine.Host, len(r.Entries()), turn)
			}
			lastScan = r.engine.Uptime()
			workers.Go(ctx, "scan", func(ctx context.Context) {
				defer task.Begin(ctx)()
				r.rescan(ctx, selects)
			})
			lastHandover = 0
		}
		awaitsRelease := r.states.AwaitsRelease()
		if lastHandover == 0 || (awaitsRelease && r.engine.Uptime()-lastHandover >= pollInterval) {
			lastHandover = r.engine.Uptime()
			workers.Go(ctx, "handover", r.states.HandOverAll)
		}

		// Any guest may have changed after a scan, or when libvirt has written a file.
		fingerprint := fmt.Sprint(r.scans.Load(), r.files.directories())
		sweep := fingerprint != lastFingerprint
		lastFingerprint = fingerprint
		if anyRegistered := r.poll(ctx, workers, sweep); anyRegistered || awaitsRelease {
			pause = task.UntilTick(ctx, pollInterval)
		}

		select {
		case <-r.engine.Lockspaces.Joined:
			lastScan = 0
		case uuid := <-r.refused:
			workers.Go(ctx, "recovers "+uuid, func(ctx context.Context) {
				_, err := r.recoverCommands(ctx, uuid)
				tolerate.Log(ctx, "recover the commands of a guest", err)
			})
		case <-r.kicked:
		case <-r.engine.After(pause):
		case <-ctx.Done():
		}
	}
}

// scanInterval shortens the usual interval while scans fail after a boot, because lockspaces start late.
func (r *Registry) scanInterval(usual time.Duration) time.Duration {
	if !r.complete.Load() && r.engine.Uptime() < inventory.BootWindow {
		return min(usual, failurePause)
	}
	return usual
}

// Sync is one complete round of Run.
func (r *Registry) Sync(ctx context.Context) {
	r.Rescan(ctx)
	r.Flush(ctx)
}

// Flush reconciles the guests whose local files or runs have changed, and waits for that.
func (r *Registry) Flush(ctx context.Context) {
	for _, entry := range r.Entries() {
		r.visit(ctx, entry.UUID)
	}
}

// poll starts the reconciliation of the guests that need it, and reports whether any guest is registered. Unless it
// sweeps, it reads only the state files of the guests that run here.
func (r *Registry) poll(ctx context.Context, workers *env.Workers, sweep bool) (anyRegistered bool) {
	defer task.Begin(ctx)()

	var snapshot running.Snapshot
	if observed := r.observed.Load(); observed != nil {
		snapshot = *observed
	}

	suspects, anyRegistered := r.suspects(snapshot, sweep)
	for _, uuid := range suspects {
		if r.due(uuid, snapshot) {
			workers.Go(ctx, uuid, func(ctx context.Context) { r.visit(ctx, uuid) })
		}
	}
	return anyRegistered
}

// suspects returns the guests whose reconciliation may be due, which in a sweep are all. It reads no file.
func (r *Registry) suspects(snapshot running.Snapshot, sweep bool) (uuids []string, anyRegistered bool) {
	now := r.engine.Now()
	held := map[string]hold.State{} // of each guest's hold on its record
	for h := range r.engine.Holds.All() {
		if h.IsRecord() && h.Phase != model.PhaseEnding {
			held[h.Owner] = hold.StateOf(h)
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for uuid, g := range r.guests {
		if !isListed(g.entry) {
			continue
		}
		anyRegistered = true
		if sweep || g.retryIsDue(now) || r.mayHaveChanged(g, held[uuid], snapshot.ByUUID[uuid]) {
			uuids = append(uuids, uuid)
		}
	}
	return uuids, anyRegistered
}

// retryIsDue reports whether the pause after a failed reconciliation is over.
func (g *guestMemory) retryIsDue(now time.Time) bool {
	return !g.retryAt.IsZero() && !now.Before(g.retryAt)
}

// mayHaveChanged compares a guest with its last reconciliation, without reading a file. The caller holds r.mu.
func (r *Registry) mayHaveChanged(g *guestMemory, held hold.State, process running.Guest) bool {
	last := &g.checked
	recordChanged := last.generation != g.entry.Generation || last.unreadable != (g.entry.Err != nil)
	if recordChanged || g.announce || last.held != held {
		return true
	}
	if last.state != process.State || last.alive != process.Alive {
		return true
	}
	if held == "" { // it does not run here, so a sweep finds any other change
		return false
	}
	return r.files.hasState(g.entry.UUID) || last.tags != strings.Join(g.entry.Volume.Tags, ",")
}

// situation is everything on which the reconciliation of a guest depends.
type situation struct {
	// The record.
	generation uint64
	unreadable bool
	tags       string
	held       hold.State // of the guest's hold on it; empty without one

	// The guest on this host.
	alive running.Liveness
	state string // in libvirt
	files string // their fingerprint
}

// situation returns the present situation of a guest. It examines the guest's files.
func (r *Registry) situation(known guestMemory, snapshot running.Snapshot) situation {
	entry := known.entry
	process := snapshot.ByUUID[entry.UUID]
	present := situation{
		generation: entry.Generation,
		unreadable: entry.Err != nil,
		tags:       strings.Join(entry.Volume.Tags, ","),
		alive:      process.Alive,
		state:      process.State,
		files:      r.files.fingerprint(entry.UUID),
	}
	if guestHold, held := r.recordHold(entry.UUID); held {
		present.held = hold.StateOf(guestHold)
	}
	return present
}

// due reports whether a guest needs a visit.
func (r *Registry) due(uuid string, snapshot running.Snapshot) bool {
	known := r.memory(uuid)
	return known.announce || known.checked != r.situation(known, snapshot) || known.retryIsDue(r.engine.Now())
}

// recheck requests the reconciliation of a guest.
func (r *Registry) recheck(uuid string) {
	r.withGuest(uuid, func(g *guestMemory) { g.checked = situation{} })
	r.kicked.Set()
}

// visit reconciles a guest if that is due, and tells the other hosts about changes.
func (r *Registry) visit(ctx context.Context, uuid string) {
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	case <-ctx.Done():
		return
	}
	defer task.Begin(ctx)()

	snapshot, _ := r.observe(uuid) //nolint:errcheck // reconcile reports an error
	if !r.due(uuid, snapshot) {
		return
	}
	hasFailed := !r.memory(uuid).retryAt.IsZero()
	if hasFailed {
		r.reread(ctx, uuid)
	}

	// The situation is noted first, so that a change during the reconciliation causes another.
	present := r.situation(r.memory(uuid), snapshot)
	r.withGuest(uuid, func(g *guestMemory) {
		g.checked = present
		g.retryAt = time.Time{}
	})
	_ = r.report(uuid, r.reconcile(ctx, uuid)) //nolint:errcheck // it has just been reported
	r.announce(ctx, uuid)
}

// report shows the result of a reconciliation in the host's status and schedules its retry. It returns err, except that
// errLater is no failure.
func (r *Registry) report(uuid string, err error) error {
	switch {
	case errors.Is(err, errLater):
		r.retryAfter(uuid, retryPause)
		err = nil
	case err != nil:
		r.retryAfter(uuid, failurePause)
	}

	entry := r.memory(uuid).entry
	about := alarm.About{Guest: cmp.Or(entry.Name, uuid), UUID: uuid}
	var problem *alarm.Problem
	switch {
	case isListed(entry) && entry.Err != nil:
		problem = r.recordLost(uuid, err)
	case isListed(entry) && err != nil:
		problem = alarm.Unreconciled.If(err, about)
	case entry.Guest != nil && len(entry.Guest.Conflicts) > 0:
		problem = alarm.Conflict.If(r.conflictError(entry.Name, entry.Guest), about)
	}
	r.engine.Health.Set(topicGuest+uuid, problem)
	return err
}

// retryAfter schedules the next reconciliation of a guest.
func (r *Registry) retryAfter(uuid string, pause time.Duration) {
	r.withGuest(uuid, func(g *guestMemory) { g.retryAt = r.engine.Now().Add(pause) })
}

// Problem returns what currently keeps this host from reconciling a guest, or "".
func (r *Registry) Problem(uuid string) string { return r.engine.Health.Problem(topicGuest + uuid) }

// Refresh brings this host's copy of a guest, given by name or UUID, up to date. It ignores an unregistered guest.
func (r *Registry) Refresh(ctx context.Context, guest string) error {
	entry, registered := r.Lookup(guest)
	if !registered {
		return nil
	}
	r.reread(ctx, entry.UUID)
	return r.report(entry.UUID, r.reconcile(ctx, entry.UUID))
}
