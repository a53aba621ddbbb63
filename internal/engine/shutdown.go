package engine

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/hold"
)

// How long, and at what interval, Shutdown waits for guests that systemd is stopping.
const (
	shutdownGrace = 30 * time.Second
	shutdownPoll  = 500 * time.Millisecond
)

// Shutdown releases unused volumes and stops empty lockspaces while the host shuts down. Call it after libvirt has
// exited and hook calls have ceased. Without it, leases would remain until sanlock declares the host dead: libvirt
// calls no release hook for guests that systemd kills, and the distribution's unit stops only the lockspaces that it
// started.
func (e *Engine) Shutdown(ctx context.Context) {
	e.Signals.ShuttingDown.Store(true)
	e.Log.Info("host is shutting down; releasing volumes that no guest uses")
	// These holds would keep the lockspaces running. The outcome of a command is determined after the next boot.
	e.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return hold.Idle(h) || hold.IsCommand(h) })
	e.Tracker.Sync(ctx, "")
	now, err := e.Observer.Observe(ctx)
	e.Health.Set("locks", alarm.Locks.If(err, alarm.About{}))
	vgs := slices.Concat(e.Holds.VGs(""), slices.Sorted(maps.Keys(now.Locks.VGs)), e.Scope.KnownVGs())
	slices.Sort(vgs)
	// A VG with hanging storage or a running guest must not delay the others.
	var all sync.WaitGroup
	for _, vg := range slices.Compact(vgs) {
		if !e.Settings().Scope(vg) {
			continue
		}
		all.Go(func() {
			if err := e.releaseInTime(e.Branch(ctx, "gives up "+vg), vg); err != nil {
				e.Log.Error("cannot stop the lockspace; other hosts must wait for this host's leases to expire", "vg", vg, "err", err)
			}
		})
	}
	all.Wait()
}

// releaseInTime is releaseVG, but returns when ctx ends even if LVM hangs.
func (e *Engine) releaseInTime(ctx context.Context, vg string) error {
	done := make(chan error, 1)
	go func() { done <- e.releaseVG(ctx, vg) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errors.New("timed out waiting for an LVM command or a guest in the volume group")
	}
}

// releaseVG deactivates the unused volumes of a VG and stops its lockspace. It waits a while for guests and commands,
// which systemd may stop after this daemon.
func (e *Engine) releaseVG(ctx context.Context, vg string) error {
	if !e.Signals.Ready() {
		// An orphaned command could still activate a volume and keep the lockspace busy.
		e.Executor.AwaitOrphans(ctx, vg)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	deadline := e.Now().Add(shutdownGrace)
	for {
		e.Reconciler.ReconcileVG(ctx, vg)
		if !e.inUse(vg) || !e.Now().Before(deadline) {
			return e.Lockspaces.Stop(ctx, vg)
		}
		if err := e.Sleep(ctx, shutdownPoll); err != nil {
			return err
		}
		e.Tracker.Sync(ctx, "")
	}
}

// inUse reports whether guests or commands still hold volumes of a VG.
func (e *Engine) inUse(vg string) bool {
	for h := range e.Holds.All() {
		if (model.IsGuest(h.Owner) || hold.IsCommand(h)) && strings.HasPrefix(h.Name, vg+"/") {
			return true
		}
	}
	return false
}
