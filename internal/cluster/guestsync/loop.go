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
	var scanned time.Duration
	var swept string
	for ctx.Err() == nil {
		pause := interval
		if !r.complete.Load() && r.engine.Uptime() < inventory.BootWindow {
			pause = min(pause, failurePause) // lockspaces start late
		}
		if scanned == 0 || r.engine.Uptime()-scanned >= pause {
			scanned = r.engine.Uptime()
			workers.Go(ctx, "scan", func(ctx context.Context) {
				defer task.Begin(ctx)()
				r.Rescan(ctx)
			})
		}
		now := fmt.Sprint(r.scans.Load(), r.files.directories())
		if r.poll(ctx, workers, now != swept) {
			pause = pollInterval
		}
		swept = now
		select {
		case <-r.engine.Lockspaces.Joined:
			scanned = 0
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

// Sync is one complete round of Run.
func (r *Registry) Sync(ctx context.Context) {
	r.Rescan(ctx)
	r.Flush(ctx)
}

// Flush reconciles the guests whose local files or runs have changed, and waits for that.
func (r *Registry) Flush(ctx context.Context) {
	for _, e := range r.Entries() {
		r.visit(ctx, e.UUID)
	}
}

// poll starts the reconciliation of the guests that need it, and reports whether any guest is registered. Unless it
// sweeps, it reads only the state files of the guests that run here.
func (r *Registry) poll(ctx context.Context, workers *env.Workers, sweep bool) (registered bool) {
	defer task.Begin(ctx)()
	snap, now := *cmp.Or(r.observed.Load(), &running.Snapshot{}), r.engine.Now()
	held := map[string]hold.State{}
	for h := range r.engine.Holds.All() {
		if h.IsRecord() && h.Phase != model.PhaseEnding {
			held[h.Owner] = hold.StateOf(h)
		}
	}
	var suspects []string
	r.mu.Lock()
	for uuid, g := range r.guests {
		if g.entry.Volume.VG == "" {
			continue
		}
		registered = true
		retry := !g.retryAt.IsZero() && !now.Before(g.retryAt)
		if sweep || retry || r.mayHaveChanged(g, held[uuid], snap.ByUUID[uuid]) {
			suspects = append(suspects, uuid)
		}
	}
	r.mu.Unlock()
	for _, uuid := range suspects {
		if r.due(uuid, snap) {
			workers.Go(ctx, uuid, func(ctx context.Context) { r.visit(ctx, uuid) })
		}
	}
	return registered
}

// mayHaveChanged compares a guest with its last reconciliation, without reading a file.
func (r *Registry) mayHaveChanged(g *guestMemory, held hold.State, process running.Guest) bool {
	last := &g.checked
	recordChanged := last.generation != g.entry.Generation || last.unreadable != (g.entry.Err != nil)
	if recordChanged || g.announce || last.held != held {
		return true
	}
	if last.state != process.State || last.alive != process.Alive {
		return true
	}
	return held != "" && (r.files.hasState(g.entry.UUID) || last.tags != strings.Join(g.entry.Volume.Tags, ","))
}

// situation is everything on which the reconciliation of a guest depends.
type situation struct {
	generation         uint64
	unreadable         bool
	held               hold.State
	alive              running.Liveness
	tags, state, files string
}

func (r *Registry) situation(m guestMemory, snap running.Snapshot) situation {
	e, g := m.entry, snap.ByUUID[m.entry.UUID]
	s := situation{
		generation: e.Generation, unreadable: e.Err != nil, alive: g.Alive,
		tags: strings.Join(e.Volume.Tags, ","), state: g.State, files: r.files.fingerprint(e.UUID),
	}
	if h, ok := r.recordHold(e.UUID); ok {
		s.held = hold.StateOf(h)
	}
	return s
}

func (r *Registry) due(uuid string, snap running.Snapshot) bool {
	m := r.memory(uuid)
	return m.announce || m.checked != r.situation(m, snap) || !m.retryAt.IsZero() && !r.engine.Now().Before(m.retryAt)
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
	snap, _ := r.observe(uuid) //nolint:errcheck // reconcile reports an error
	if !r.due(uuid, snap) {
		return
	}
	if m := r.memory(uuid); !m.retryAt.IsZero() {
		r.reread(ctx, uuid)
	}
	now := r.situation(r.memory(uuid), snap)
	r.withGuest(uuid, func(g *guestMemory) { g.checked, g.retryAt = now, time.Time{} })
	_ = r.report(uuid, r.reconcile(ctx, uuid)) //nolint:errcheck // it has just been reported
	r.announce(ctx, uuid)
}

// report shows the result of a reconciliation in the host's status and schedules its retry.
func (r *Registry) report(uuid string, err error) error {
	if errors.Is(err, errLater) {
		r.withGuest(uuid, func(g *guestMemory) { g.retryAt = r.engine.Now().Add(retryPause) })
		err = nil
	} else if err != nil {
		r.withGuest(uuid, func(g *guestMemory) { g.retryAt = r.engine.Now().Add(failurePause) })
	}
	var problem *alarm.Problem
	e := r.memory(uuid).entry
	if about := (alarm.About{Guest: cmp.Or(e.Name, uuid), UUID: uuid}); e.Volume.VG != "" && e.Err != nil {
		problem = alarm.RecordLost.If(err, about)
	} else if e.Volume.VG != "" && err != nil {
		problem = alarm.Unreconciled.If(err, about)
	} else if e.Guest != nil && len(e.Guest.Conflicts) > 0 {
		problem = alarm.Conflict.If(r.conflictError(e.Name, e.Guest), about)
	}
	r.engine.Health.Set(topicGuest+uuid, problem)
	return err
}

// Problem returns what currently keeps this host from reconciling a guest, or "".
func (r *Registry) Problem(uuid string) string { return r.engine.Health.Problem(topicGuest + uuid) }

// Refresh brings this host's copy of a guest, given by name or UUID, up to date. It ignores an unregistered guest.
func (r *Registry) Refresh(ctx context.Context, guest string) error {
	e, registered := r.Lookup(guest)
	if !registered {
		return nil
	}
	r.reread(ctx, e.UUID)
	return r.report(e.UUID, r.reconcile(ctx, e.UUID))
}
