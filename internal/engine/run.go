package engine

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// retryPauses are the intervals between passes while work is pending. The last one repeats.
var retryPauses = []time.Duration{
	200 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second,
}

// Load restores the state from the journal. If that fails, the engine starts empty and each pass retries.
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

// Run reconciles until ctx ends: at startup, on request, at every interval, and more often while work is pending.
func (e *Engine) Run(ctx context.Context, interval time.Duration) {
	defer e.Monitor.Wait()
	defer e.JobGuard.Wait()
	e.Executor.AwaitOrphans(ctx, "")
	if ctx.Err() != nil {
		return // orphaned commands may still be running
	}
	e.pass(ctx, true)
	e.Recovery.ResolveOrphans(ctx)
	if ctx.Err() != nil {
		return // the pass is incomplete
	}
	e.Signals.SetReady()
	e.Log.Info("first look done")
	tries, lastFull := 0, e.Now()
	for {
		urgent := false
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
			urgent = e.debounce(ctx)
		case <-e.After(pause):
		}
		e.Health.SetNextPass(time.Time{})
		// Postpone the periodic LVM commands while a migration is waiting, but by one interval at most.
		since := e.Now().Sub(lastFull)
		full := since >= interval && !urgent || since >= 2*interval
		if full {
			lastFull = e.Now()
		}
		e.pass(ctx, full)
		e.Recovery.ResolveOrphans(ctx)
	}
}

// How long a pass waits for further requests after an ordinary and an urgent one.
const (
	hintPause   = 50 * time.Millisecond
	urgentPause = time.Millisecond
)

// debounce merges a burst of requests into one pass and reports whether any was urgent.
func (e *Engine) debounce(ctx context.Context) (urgent bool) {
	urgent = e.Signals.Urgent.Clear()
	if !urgent {
		select {
		case <-e.After(hintPause):
		case <-e.Signals.Urgent:
			urgent = true
		case <-ctx.Done():
		}
	}
	if urgent {
		select {
		case <-e.After(urgentPause):
		case <-ctx.Done():
		}
	}
	e.Signals.Urgent.Clear()
	e.Signals.Kicked.Clear()
	return urgent
}

// pass reconciles the host once. A full pass includes the periodic checks that run LVM.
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
		e.Tracker.Sync(ctx, "") // with a new snapshot, because adoption can be slow
		e.Monitor.Start(ctx)
		e.Tracker.Prune(s)
	}
	for _, vg := range e.Holds.VGs("") {
		e.Reconciler.ReconcileVG(ctx, vg)
	}
	e.History.Refresh(ctx)
	e.Health.CountPass()
}

// prune deletes a bounded number of expired journal rows.
func (e *Engine) prune(ctx context.Context) {
	keep := e.Settings().JournalKeep
	for i := 0; i < 10 && keep > 0; i++ {
		more, err := e.Journal.Prune(ctx, e.Now().Add(-keep))
		if err != nil || !more {
			return
		}
	}
}
