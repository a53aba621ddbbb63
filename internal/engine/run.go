package engine

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// retryPauses are the waits between looks while something is not as wanted; the last one
// repeats.
var retryPauses = []time.Duration{
	200 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second,
}

// Load reads the holds; those of an earlier boot are dropped, because a reboot deactivates
// everything. Without a usable database it starts empty: Run finds out by looking.
func (e *Engine) Load(ctx context.Context) {
	all, err := e.Holds.Load(ctx)
	if err != nil {
		e.Log.Error("cannot read the holds; what runs is found out by looking, and they are read when the database works", "err", err)
		return
	}
	e.History.Restore(ctx, all)
	e.Fencing.Restore(ctx)
	if err := e.Journal.InterruptHookCalls(ctx); err != nil {
		e.Log.Error("cannot close the hook calls of the last daemon", "err", err)
	}
}

// Run looks and ensures until ctx ends: at once, when kicked, at every interval, and
// sooner while something is not as wanted.
func (e *Engine) Run(ctx context.Context, interval time.Duration) {
	defer e.Monitor.Wait()
	defer e.JobGuard.Wait()
	e.Executor.AwaitOrphans(ctx, "")
	if ctx.Err() != nil {
		return // they may run still: what is seen now means nothing
	}
	e.pass(ctx, true)
	e.Recovery.ResolveOrphans(ctx)
	if ctx.Err() != nil {
		return // not everything was looked at
	}
	e.Signals.SetReady()
	e.Log.Info("first look done")
	tries, lastFull := 0, e.Now()
	for {
		awaited := false
		pause := max(0, interval-e.Now().Sub(lastFull))
		if len(e.Health.Pending()) > 0 || e.Tracker.InTransition() {
			pause = min(pause, retryPauses[min(tries, len(retryPauses)-1)])
			tries++
		} else {
			tries = 0
		}
		e.Health.SetNextPass(e.Now().Add(pause))
		select {
		case <-ctx.Done():
			return
		case <-e.Signals.Kicked:
			tries = 0
			awaited = e.debounce(ctx)
		case <-e.After(pause):
		}
		e.Health.SetNextPass(time.Time{})
		// What costs LVM commands without a reason is not for a look that somebody waits for, as
		// long as another one comes soon.
		since := e.Now().Sub(lastFull)
		full := since >= interval && !awaited || since >= 2*interval
		if full {
			lastFull = e.Now()
		}
		e.pass(ctx, full)
		e.Recovery.ResolveOrphans(ctx)
	}
}

// How long a look waits for more hints after one, and after one that another host waits for.
const (
	hintPause   = 50 * time.Millisecond
	urgentPause = time.Millisecond
)

// debounce lets hints that come in a bunch become one look; awaited: another host waits for it.
func (e *Engine) debounce(ctx context.Context) (awaited bool) {
	awaited = e.Signals.Urgent.Clear()
	if !awaited {
		select {
		case <-e.After(hintPause):
		case <-e.Signals.Urgent:
			awaited = true
		case <-ctx.Done():
		}
	}
	if awaited {
		select {
		case <-e.After(urgentPause):
		case <-ctx.Done():
		}
	}
	e.Signals.Urgent.Clear()
	e.Signals.Kicked.Clear()
	return awaited
}

// pass is one look at everything. full: also what costs LVM commands without a reason.
func (e *Engine) pass(ctx context.Context, full bool) {
	if !e.Holds.Loaded() {
		e.Load(ctx)
	}
	flushErr := e.Holds.Flush(ctx)
	e.Health.Set("database", cmp.Or(e.Journal.Health(ctx), flushErr))
	if full {
		e.Lockspaces.Survey(ctx)
		e.Drift.Detect(ctx, true)
		e.prune(ctx)
	}
	s, err := e.Tracker.Snapshot()
	if err == nil {
		var unread error
		for _, u := range s.Unknown {
			unread = errors.Join(unread, errors.New("status file "+u.Path+" is not understood ("+u.Reason+"): its guest counts as running"))
		}
		e.Health.Set("status files", unread)
		e.Adopter.Adopt(ctx, s, full)
		e.Tracker.Sync(ctx, "") // looks again: adopting may have taken long
		e.Monitor.Start(ctx)
		e.Tracker.Prune(s)
	}
	for _, vg := range e.Holds.VGs("") {
		e.Reconciler.ReconcileVG(ctx, vg)
	}
	e.History.Refresh(ctx)
	e.Health.CountPass()
}

// prune forgets old rows, a little at a time.
func (e *Engine) prune(ctx context.Context) {
	keep := e.Settings().JournalKeep
	for i := 0; i < 10 && keep > 0; i++ {
		more, err := e.Journal.Prune(ctx, e.Now().Add(-keep))
		if err != nil || !more {
			return
		}
	}
}
