package engine

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/engine/hold"
	"virtlvm/internal/model"
)

// shutdownGrace is how long Shutdown waits for guests that systemd is ending, endPause the time
// between two looks.
const (
	shutdownGrace = 30 * time.Second
	shutdownPoll  = 500 * time.Millisecond
)

// Shutdown gives up, while the host goes down, what no guest uses any more, and stops the
// lockspaces of our VGs in which nothing is left. It must be called when hook calls are no
// longer taken and libvirt has ended. ctx bounds it.
//
// Without it a lease outlives the host until sanlock declares the host dead: systemd kills
// a guest that did not shut down in time, libvirt ends before it could call `release`, and
// sanlock and lvmlockd do not stop while a lockspace is there. The distribution's unit
// stops only lockspaces that it has started itself.
func (e *Engine) Shutdown(ctx context.Context) {
	e.Signals.ShuttingDown.Store(true)
	e.Log.Info("the host goes down: giving up what no guest uses")
	// What is retained here, or was activated by an operator or for a command, would keep the
	// lockspaces from stopping. What became of the command is found out after the boot.
	e.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool { return hold.Idle(h) || hold.IsCommand(h) })
	e.Tracker.Sync(ctx, "")
	now, err := e.Observer.Observe(ctx)
	e.Health.Set("locks", err)
	vgs := slices.Concat(e.Holds.VGs(""), slices.Sorted(maps.Keys(now.Locks.VGs)), e.Scope.KnownVGs())
	slices.Sort(vgs)
	// Each by itself: one whose storage hangs, or whose guest still runs, keeps no other waiting.
	var all sync.WaitGroup
	for _, vg := range slices.Compact(vgs) {
		if !e.Settings().Scope(vg) {
			continue
		}
		all.Go(func() {
			if err := e.releaseInTime(e.Branch(ctx, "gives up "+vg), vg); err != nil {
				e.Log.Error("the lockspace stays; other hosts wait until this one is declared dead for what it holds", "vg", vg, "err", err)
			}
		})
	}
	all.Wait()
}

// releaseInTime is giveUpVG, but waits no longer than ctx for an LVM command that hangs.
func (e *Engine) releaseInTime(ctx context.Context, vg string) error {
	done := make(chan error, 1)
	go func() { done <- e.releaseVG(ctx, vg) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errors.New("an LVM command on it, or a guest, has not ended in time")
	}
}

// releaseVG deactivates what guests used of a VG that are gone, and stops its lockspace. Not
// everywhere does systemd end the guests before libvirt, and so before us: a guest that still
// runs is waited for a while, and so is a command that still ends.
func (e *Engine) releaseVG(ctx context.Context, vg string) error {
	if !e.Signals.Ready() {
		// A command of the last daemon that still runs may activate what is off now, and would
		// keep its lockspace.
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

// inUse: guests, or commands, that systemd is ending still have volumes of a VG.
func (e *Engine) inUse(vg string) bool {
	for h := range e.Holds.All() {
		if (model.IsGuest(h.Owner) || hold.IsCommand(h)) && strings.HasPrefix(h.Name, vg+"/") {
			return true
		}
	}
	return false
}
