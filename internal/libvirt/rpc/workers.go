package rpc

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/base/run"
)

// workers enlarges the thread pool of libvirtd while calls are queued behind it. Each guest start occupies a worker
// until its hook returns, so enough simultaneous starts leave none for the call that their hooks are waiting for. The
// admin interface has its own threads.
type workers struct {
	runner   run.Runner
	log      *slog.Logger
	interval time.Duration // how long a call waits before, and between, checks

	mu       sync.Mutex
	waiting  int            // calls that have exceeded the interval
	original map[string]int // nil unless the limits were raised
}

// reserve ensures that a call gets a worker. Call done when it has returned.
func (w *workers) reserve(ctx context.Context) (done func()) {
	ctx = context.WithoutCancel(ctx)
	returned := make(chan struct{})
	timer := time.AfterFunc(w.interval, func() {
		w.count(ctx, 1)
		defer w.count(ctx, -1)
		for w.grow(ctx, returned) {
			select {
			case <-returned:
			case <-time.After(w.interval):
			}
		}
	})
	return func() {
		timer.Stop()
		close(returned)
	}
}

// count restores the limits after the last waiting call. Surplus workers exit when they have finished their job.
func (w *workers) count(ctx context.Context, delta int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting += delta; w.waiting == 0 && w.original != nil {
		w.set(ctx, w.original["minWorkers"], w.original["maxWorkers"])
		w.original = nil
	}
}

// grow adds a worker for every queued job, because the queue is served in order. It returns false once the call has
// returned.
func (w *workers) grow(ctx context.Context, returned <-chan struct{}) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-returned:
		return false
	default:
	}
	now := map[string]int{}
	for line := range strings.Lines(w.admin(ctx, "server-threadpool-info")) {
		key, value, _ := strings.Cut(line, ":")
		now[strings.TrimSpace(key)], _ = strconv.Atoi(strings.TrimSpace(value)) //nolint:errcheck // other lines are of no use
	}
	needed := now["nWorkers"] + now["jobQueueDepth"]
	if now["jobQueueDepth"] == 0 || needed <= now["maxWorkers"] {
		return true
	}
	if w.original == nil {
		w.original = now
	}
	w.log.Info("all libvirtd workers are busy; adding workers temporarily", "workers", needed)
	w.set(ctx, needed, needed) // only a higher minimum starts threads immediately
	return true
}

func (w *workers) set(ctx context.Context, least, most int) {
	w.admin(ctx, "server-threadpool-set", "--min-workers", strconv.Itoa(least), "--max-workers", strconv.Itoa(most))
}

// admin runs virt-admin. A failure is only logged, because the waiting call has a deadline.
func (w *workers) admin(ctx context.Context, command string, args ...string) string {
	args = append([]string{"--connect", "libvirtd:///system", command, "libvirtd"}, args...)
	res, err := w.runner.Run(ctx, run.Cmd{Name: "virt-admin", Args: args, Timeout: 2 * DefaultTimeout})
	if err != nil {
		w.log.Warn("cannot adjust the worker threads of libvirtd", "err", err)
		return ""
	}
	return string(res.Stdout)
}
