package engine

import (
	"cmp"
	"context"
	"time"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/task"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/running"
)

// retryPauses are the intervals between passes while work is pending. The last one repeats.
var retryPauses = []time.Duration{
	200 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second,
}

// processPoll is the interval at which processes that hold volumes are checked for their exit.
const processPoll = time.Second

// Load restores the state from the journal. If that fails, the engine starts empty and each pass retries.
func (e *Engine) Load(ctx context.Context) {
	all, err := e.Holds.Load(ctx)
	if err != nil {
		e.Log.Error("cannot read the holds; using the observed guests until the database is available", "err", err)
		return
	}
	e.History.Restore(ctx, all)
	e.Fencing.Restore(ctx)
	if err := e.Journal.InterruptHookCalls(ctx); err != nil {
		e.Log.Error("cannot close the hook calls of the previous daemon", "err", err)
	}
}

// OnGuests adds a function that receives the guests that each pass observes, and must not block. Call it before Run.
func (e *Engine) OnGuests(receive func(context.Context, running.Snapshot)) {
	e.subscribers = append(e.subscribers, receive)
}

func (e *Engine) publish(ctx context.Context, s running.Snapshot) {
	for _, receive := range e.subscribers {
		receive(ctx, s)
	}
}

// Run reconciles until ctx ends: at startup, on request, at every interval, and more often while work is pending.
func (e *Engine) Run(ctx context.Context, interval time.Duration) {
	defer e.Monitor.Wait()
	defer e.JobGuard.Wait()
	workers := env.NewWorkers(e.Env)
	defer workers.Wait()
	if len(e.subscribers) > 0 { // running guests cannot wait for the initial scan
		if s, err := e.Tracker.Snapshot(); err == nil {
			e.publish(ctx, s.Snapshot)
		}
	}
	e.Executor.AwaitOrphans(ctx, "")
	if ctx.Err() != nil {
		return // orphaned commands may still be running
	}
	e.pass(ctx, workers, true)
	if ctx.Err() != nil {
		return // the pass is incomplete
	}
	e.Signals.SetReady()
	e.Log.Info("initial scan complete")
	retries, lastFull := 0, e.Now()
	for {
		kicked, pending := e.wait(ctx, workers, lastFull.Add(interval), retryPauses[min(retries, len(retryPauses)-1)])
		urgent := kicked && e.debounce(ctx)
		if kicked && !urgent && e.Monitor.SwitchingOver() {
			urgent = e.debounce(ctx) // the programs of a pass would prolong the guest's pause
		}
		if ctx.Err() != nil {
			return
		}
		if retries++; kicked || !pending {
			retries = 0
		}
		e.Health.SetNextPass(time.Time{})
		// Postpone the periodic LVM commands while a migration is waiting, but by one interval at most.
		since := e.Now().Sub(lastFull)
		full := since >= interval && !urgent || since >= 2*interval
		if full {
			lastFull = e.Now()
		}
		e.pass(ctx, workers, full)
	}
}

// wait returns when the next pass is due: on request, at nextFull, or after retry if work is pending. Whether work is
// pending can change each time a worker finishes.
func (e *Engine) wait(ctx context.Context, workers *env.Workers, nextFull time.Time, retry time.Duration) (kicked, pending bool) {
	var timer <-chan time.Time
	for {
		workers.Finished.Clear()
		if now := e.hasPendingWork(); timer == nil || now != pending {
			pause := max(0, nextFull.Sub(e.Now()))
			pending = now
			if pending {
				pause = min(pause, retry)
			}
			e.Health.SetNextPass(e.Now().Add(pause))
			timer = e.After(pause)
		}
		var poll <-chan time.Time
		if e.Processes.Watching() {
			poll = e.After(processPoll)
		}
		select {
		case <-poll:
			e.Processes.ReleaseExited(ctx)
			continue
		case <-workers.Finished:
			continue
		case <-e.Signals.Kicked:
			kicked = true
		case <-timer:
		case <-ctx.Done():
		}
		return kicked, pending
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

// pass reconciles the host once. A full pass includes the periodic checks that run LVM. Everything that can
// block on a VG runs in a worker, so that a slow VG delays neither other VGs nor the next pass.
func (e *Engine) pass(ctx context.Context, workers *env.Workers, full bool) {
	defer task.Begin(ctx)()
	// The first pass establishes the state on which requests are decided, so each of its stages must complete.
	endStage := workers.Wait
	if e.Signals.Ready() {
		endStage = func() {}
	}
	if !e.Holds.Loaded() {
		e.Load(ctx)
	}
	flushErr := e.Holds.Flush(ctx)
	e.Health.Set("database", alarm.Database.If(cmp.Or(e.Journal.Health(ctx), flushErr), alarm.About{}))
	if full {
		workers.Go(ctx, "survey", func(ctx context.Context) {
			defer task.Begin(ctx)()
			e.Lockspaces.SurveyPeriodically(ctx)
			e.Monitor.Survey(ctx)
			e.Drift.Detect(ctx, true)
			e.prune(ctx)
		})
		endStage()
	}
	for _, owner := range e.Layers.Pending() {
		workers.Go(ctx, "layers "+owner, func(ctx context.Context) { _ = e.Layers.Flush(ctx, owner) }) // reported as a problem
	}
	endStage()
	s, err := e.Tracker.Snapshot()
	if err == nil {
		e.publish(ctx, s.Snapshot)
		var unread []*alarm.Problem
		for _, u := range s.Unknown {
			unread = append(unread, alarm.StatusFile.Raise(alarm.About{Name: u.Path, Detail: u.Reason}))
		}
		e.Health.Set("status files", unread...)
		e.Links.Pass(ctx, workers, s.ByUUID)
		e.Adopter.Adopt(ctx, workers, s, full)
		endStage()
		e.Tracker.Sync(ctx, "")
		e.Monitor.Start(ctx)
		e.Tracker.Prune(s)
	}
	e.Processes.ReleaseExited(ctx)
	vgs := e.Holds.VGs("")
	for _, vg := range vgs {
		workers.Go(ctx, "reconcile "+vg, func(ctx context.Context) {
			defer task.Begin(ctx)()
			e.Reconciler.ReconcileVG(ctx, vg)
			e.History.Refresh(ctx)
		})
	}
	if len(vgs) == 0 {
		e.History.Refresh(ctx)
	}
	endStage()
	e.Recovery.ResolveOrphans(ctx)
	e.Health.CountPass()
}

// prune deletes a bounded number of expired journal rows.
func (e *Engine) prune(ctx context.Context) {
	keep := e.Settings().JournalKeep
	for i := 0; i < 10 && keep > 0; i++ {
		more, err := e.Journal.Prune(ctx, e.Now().Add(-keep))
		if err != nil && ctx.Err() == nil {
			e.Log.Error("cannot prune the journal", "err", err)
		}
		if err != nil || !more {
			return
		}
	}
}

// hasPendingWork reports whether something awaits a change that no event announces.
func (e *Engine) hasPendingWork() bool {
	hasUnsettledVolumes := len(e.Health.Pending()) > 0 || len(e.Layers.Pending()) > 0
	return hasUnsettledVolumes || e.Tracker.InTransition() || e.Monitor.Undecided()
}
