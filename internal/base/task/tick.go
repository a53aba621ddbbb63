package task

import (
	"context"
	"sync"
	"time"

	"virtlvm/internal/base/view"
)

// tickLength is how long after the first pass of a tick another one counts as part of it.
const tickLength = 500 * time.Millisecond

// clock makes the periodic passes of a Group begin together, so that they can share their reports.
type clock struct {
	mu     sync.Mutex
	origin time.Time
	view   *view.View
	viewAt time.Time
}

func clockOf(ctx context.Context) *clock {
	t, ok := ctx.Value(trackedKey{}).(*tracked)
	if !ok {
		return nil
	}
	return t.clock
}

// UntilTick returns the time until the next multiple of a period on the clock of the task's group. That is never more than
// the period, which it is outside a task.
func UntilTick(ctx context.Context, period time.Duration) time.Duration {
	c := clockOf(ctx)
	if c == nil || period <= 0 {
		return period
	}
	return period - time.Since(c.origin)%period
}

// TickView returns a context with the view of the passes that begin now. It is for a periodic pass that only observes: a pass
// that follows an event needs reports that are newer than the event.
func TickView(ctx context.Context) context.Context {
	c := clockOf(ctx)
	if c == nil {
		return view.ForObserver(ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view == nil || time.Since(c.viewAt) >= tickLength {
		c.view = &view.View{Observes: true}
		c.viewAt = time.Now()
	}
	return view.With(ctx, c.view)
}
