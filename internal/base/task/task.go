// Package task runs the background work of the daemon, and notices a pass that does not end.
package task

import (
	"context"
	"time"

	"virtlvm/internal/base/wait"
)

// The usual deadlines.
const (
	// Quick is for a pass that reads local state, or makes a few calls with short timeouts.
	Quick = time.Minute
	// Slow is for a pass that runs LVM or starts guests, which can queue behind other work.
	Slow = 10 * time.Minute
)

// Task is one goroutine of background work.
type Task struct {
	// Name is a metric label and part of an alarm key, so it never changes once it is released.
	Name string
	// Deadline is how long a pass may take. An overdue one is reported but not cancelled, because it may be changing a lock.
	Deadline time.Duration
	// AfterScan delays the task until the daemon's initial scan has finished.
	AfterScan bool
	// Run works until it is done or its context ends. It marks each pass with Begin, as Repeat does.
	Run func(context.Context)
}

// Pass does one round of work, and returns the pause before the next.
type Pass func(context.Context) time.Duration

// Repeat returns a Task.Run that makes passes. wake, which may be nil, ends a pause.
func Repeat(pass Pass, wake <-chan struct{}) func(context.Context) {
	return func(ctx context.Context) {
		for ctx.Err() == nil {
			end := Begin(ctx)
			pause := pass(ctx)
			end()
			select {
			case <-time.After(pause):
			case <-wake:
			case <-ctx.Done():
			}
		}
	}
}

// Every returns a Task.Run that makes a pass at each tick of a period; see UntilTick.
func Every(period time.Duration, pass func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		for wait.Sleep(ctx, UntilTick(ctx, period)) {
			Do(ctx, func() { pass(ctx) })
		}
	}
}

// Delay postpones a Task.Run.
func Delay(pause time.Duration, run func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		if wait.Sleep(ctx, pause) {
			run(ctx)
		}
	}
}

// Do runs a function as one pass.
func Do(ctx context.Context, pass func()) {
	defer Begin(ctx)()
	pass()
}
