package guestsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/running"
)

const (
	// pollInterval bounds how long a change to a definition, NVRAM or TPM state goes unnoticed.
	pollInterval = time.Second
	// Pauses before a reconciliation is repeated because the guest was in transition, or because it has failed.
	retryPause   = 3 * time.Second
	failurePause = 15 * time.Second
)

// Run reconciles registered guests until ctx ends. It lists their records at every interval, and otherwise only
// watches local files.
func (r *Registry) Run(ctx context.Context, interval time.Duration) {
	if r.e.Signals.AwaitReady(ctx) != nil {
		return
	}
	workers := env.NewWorkers(r.e.Env)
	defer workers.Wait()
	var scanned time.Duration
	for ctx.Err() == nil {
		pause := interval
		if !r.complete.Load() && r.e.Uptime() < inventory.BootWindow {
			pause = min(pause, failurePause) // lockspaces start late
		}
		if scanned == 0 || r.e.Uptime()-scanned >= pause {
			scanned = r.e.Uptime()
			workers.Go(ctx, "scan", r.Rescan)
		}
		if r.poll(ctx, workers) {
			pause = pollInterval
		}
		select {
		case <-r.kicked:
		case <-r.e.After(pause):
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

// poll starts the reconciliation of the guests that need it, and reports whether any guest is registered.
func (r *Registry) poll(ctx context.Context, workers *env.Workers) bool {
	entries := r.Entries()
	if len(entries) == 0 {
		return false
	}
	snap, _ := r.Guests.Observe() // reconcile reports an error
	for _, e := range entries {
		if r.due(e.UUID, snap) {
			workers.Go(ctx, e.UUID, func(ctx context.Context) { r.visit(ctx, e.UUID) })
		}
	}
	return true
}

// situation summarizes everything local on which the reconciliation of a guest depends.
func (r *Registry) situation(m guest, snap running.Snapshot) string {
	uuid, held := m.entry.UUID, hold.State("")
	if h, ok := r.recordHold(uuid); ok {
		held = hold.StateOf(h)
	}
	g := snap.ByUUID[uuid]
	return fmt.Sprint(m.entry.Generation, m.entry.Err, m.entry.Volume.Tags, held, g.Alive, g.State, r.files.fingerprint(uuid))
}

func (r *Registry) due(uuid string, snap running.Snapshot) bool {
	m := r.memory(uuid)
	return m.announce || m.checked != r.situation(m, snap) || !m.retryAt.IsZero() && !r.e.Now().Before(m.retryAt)
}

// recheck requests the reconciliation of a guest.
func (r *Registry) recheck(uuid string) {
	r.with(uuid, func(g *guest) { g.checked = "" })
	r.kicked.Set()
}

// visit reconciles a guest if that is due, and tells the other hosts about changes.
func (r *Registry) visit(ctx context.Context, uuid string) {
	snap, _ := r.Guests.Observe() // reconcile reports an error
	if !r.due(uuid, snap) {
		return
	}
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	case <-ctx.Done():
		return
	}
	if m := r.memory(uuid); !m.retryAt.IsZero() {
		r.reread(ctx, uuid)
	}
	situation := r.situation(r.memory(uuid), snap)
	r.with(uuid, func(g *guest) { g.checked, g.retryAt = situation, time.Time{} })
	_ = r.report(uuid, r.reconcile(ctx, uuid, false))
	r.announce(ctx, uuid)
}

// report shows the result of a reconciliation in the host's status and schedules its retry.
func (r *Registry) report(uuid string, err error) error {
	if errors.Is(err, errLater) {
		r.with(uuid, func(g *guest) { g.retryAt = r.e.Now().Add(retryPause) })
		err = nil
	} else if err != nil {
		r.with(uuid, func(g *guest) { g.retryAt = r.e.Now().Add(failurePause) })
	}
	var problem error
	if e := r.memory(uuid).entry; e.Volume.VG != "" && err != nil {
		problem = fmt.Errorf("registered guest %s: %w", cmp.Or(e.Name, uuid), err)
	} else if e.Guest != nil && len(e.Guest.Conflicts) > 0 {
		problem = r.conflictError(e.Name, e.Guest)
	}
	r.e.Health.Set(topicGuest+uuid, problem)
	return err
}

// Problem returns what currently keeps this host from reconciling a guest, or "".
func (r *Registry) Problem(uuid string) string { return r.e.Health.Problem(topicGuest + uuid) }
