package thin

import (
	"context"
	"sync"
	"time"

	"virtlvm/internal/base/task"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/rpc"
)

// The polling intervals: for an idle guest, and while an image grows or something has to be retried.
const (
	idlePoll = 10 * time.Second
	busyPoll = 2 * time.Second
)

// maxSkippedPolls bounds the time for which a threshold that another client has replaced goes unnoticed.
const maxSkippedPolls = 30

// worker schedules the checks of one guest, so that an unresponsive guest delays no other.
type worker struct {
	name string
	pid  int
	stop context.CancelFunc
	wake env.Flag

	mu        sync.Mutex
	view      view
	events    []rpc.Allocation
	interrupt context.CancelFunc // abandons the queries of the current check
}

func startWorker(ctx context.Context, m *Monitor, v view) *worker {
	w := &worker{name: v.Name, pid: v.PID, wake: make(env.Flag, 1), view: v, interrupt: func() {}}
	ctx, w.stop = context.WithCancel(ctx)
	go w.run(ctx, &guest{Monitor: m, current: w.current})
	return w
}

func (w *worker) current() view {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.view
}

func (w *worker) update(v view) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if v.needsCheck(w.view) {
		w.wake.Set()
	}
	w.view = v
}

// exceeded queues a threshold event. It must not wait for a query, which QEMU may be too busy to answer.
func (w *worker) exceeded(a rpc.Allocation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = append(w.events, a)
	w.interrupt()
	w.wake.Set()
}

func (w *worker) run(ctx context.Context, g *guest) {
	defer func() { g.Health.Set(g.topic(), nil) }()
	for ctx.Err() == nil {
		queries, cancel := context.WithCancel(ctx)
		w.mu.Lock()
		w.wake.Clear()
		events := w.events
		g.view, w.events, w.interrupt = w.view, nil, cancel
		w.mu.Unlock()
		unchanged := g.watchWrites()
		pause := g.check(ctx, queries, events)
		cancel()
		w.await(ctx, pause, unchanged)
	}
}

// await returns when the next check is due. It omits the polls of an idle guest that could find nothing new.
func (w *worker) await(ctx context.Context, pause time.Duration, unchanged func() bool) {
	for range maxSkippedPolls {
		next := pause
		if pause == idlePoll { // the workers of idle guests wake the daemon together
			next = task.UntilTick(ctx, pause)
		}
		select {
		case <-w.wake:
			return
		case <-ctx.Done():
			return
		case <-time.After(next):
		}
		if pause != idlePoll || !unchanged() {
			return
		}
	}
}

// watchWrites returns a function that reports whether the guest's QEMU has certainly written nothing since, under the same policy.
func (g *guest) watchWrites() (unchanged func() bool) {
	if g.Written == nil || g.State != "running" {
		return func() bool { return false }
	}
	policy := g.Policy()
	before, unread := g.Written(g.PID)
	return func() bool {
		now, err := g.Written(g.PID)
		known := unread == nil && err == nil
		return known && now == before && g.Policy() == policy
	}
}
