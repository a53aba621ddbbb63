package sweep

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// settled is the time without a change after which virtlvmd is taken to have finished with an operation that has ended.
	settled = 2500 * time.Millisecond
	// stalled is the time without a change after which the trials at their points are taken to block the others.
	stalled = 10 * time.Second
)

// batch is a set of trials with the same fault, which run at the same time and share a power cut.
type batch struct {
	*Sweep
	fault  Fault
	trials []*trial
}

// each runs a step of all trials that have not failed.
func (b batch) each(ctx context.Context, name string, step func(*trial, context.Context) error) {
	var wg sync.WaitGroup
	for _, t := range b.trials {
		if t.failed != nil {
			continue
		}
		wg.Go(func() {
			if err := step(t, ctx); err != nil {
				t.failed = fmt.Errorf("cannot %s guest %s: %w", name, t.guest, err)
			}
		})
	}
	wg.Wait()
}

func (b batch) run(ctx context.Context) ([]Result, error) {
	b.each(ctx, "prepare", (*trial).prepare)
	results, err := b.interrupt(ctx)
	if err != nil {
		return nil, err
	}
	if err := b.examine(ctx); err != nil {
		return nil, err
	}
	for i, t := range b.trials {
		results[i].Case = t.Case
		results[i].Chosen = t.chosen
		results[i].Err = t.verdict()
		t.failed = nil
	}
	b.each(ctx, "remove", (*trial).remove)
	for i, t := range b.trials {
		results[i].Err = errors.Join(results[i].Err, t.failed)
	}
	return results, context.Cause(ctx)
}

// examine looks for lost writes after the fault.
func (b batch) examine(ctx context.Context) error {
	if b.fault == NoFault { // the last point covers the finished operation
		return nil
	}
	b.each(ctx, "restart", (*trial).restart)
	if b.fault == PowerCut {
		if err := b.bringBack(ctx); err != nil {
			return err
		}
	}
	b.each(ctx, "stop and start", (*trial).startAgain)
	b.each(ctx, "back up", (*trial).backUp)
	return nil
}

// execution is an operation in progress.
type execution struct {
	*watch
	ended atomic.Pointer[error]
}

// interrupt runs the operations up to their points, and causes the fault.
func (b batch) interrupt(ctx context.Context) ([]Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer b.watches.Clear()
	executions := map[int]*execution{}
	for i, t := range b.trials {
		if t.failed != nil {
			continue
		}
		w, err := newWatch(t)
		if err != nil {
			return nil, err
		}
		b.watches.Store(t.slot, w)
		e := &execution{watch: w}
		executions[i] = e
		host := t.host
		go func() {
			err := t.shell(ctx, host, t.Operation.run)
			e.ended.Store(&err)
		}()
	}
	for ctx.Err() == nil && b.advancing(executions) {
		time.Sleep(250 * time.Millisecond)
	}
	results := make([]Result, len(b.trials))
	for i, e := range executions {
		e.failed = e.stop()
		ended := e.ended.Load()
		results[i] = Result{Points: e.points, Reached: e.reached, ended: ended != nil}
		switch {
		case e.reached, b.fault == PowerCut && b.anyReached(executions): // it may have been disturbed
		case ended == nil:
			e.failed = errors.New("the operation does not end")
		default:
			e.failed = errors.Join(e.failed, *ended)
		}
	}
	if b.fault == PowerCut {
		return results, b.cutPower()
	}
	return results, nil
}

func (batch) anyReached(executions map[int]*execution) bool {
	for _, e := range executions {
		if reached, _ := e.progress(); reached {
			return true
		}
	}
	return false
}

// advancing reports whether an operation may still reach its point.
func (b batch) advancing(executions map[int]*execution) bool {
	limit := patience
	if b.fault == PowerCut && b.anyReached(executions) {
		limit = stalled
	}
	for _, e := range executions {
		reached, idle := e.progress()
		finished := e.ended.Load() != nil && idle > settled
		if !reached && !finished && idle < limit {
			return true
		}
	}
	return false
}

// cutPower returns when the host's leases have expired.
func (b batch) cutPower() error {
	time.Sleep(100 * time.Millisecond) // for a rename that has just been permitted
	if err := b.cluster.A.Kill(); err != nil {
		return err
	}
	time.Sleep(b.cluster.Profile.LeaseExpiry())
	return nil
}

func (b batch) bringBack(ctx context.Context) error {
	if err := b.cluster.A.Boot(ctx); err != nil {
		return err
	}
	return retry(ctx, func() error {
		_, err := b.cluster.A.Must(ctx, "vgchange --lockstart")
		return err
	})
}
