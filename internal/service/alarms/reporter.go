package alarms

import (
	"context"
	"sync"
	"time"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/directio"
)

const (
	observeTimeout = 10 * time.Second
	// settleTime after its first pass, a daemon has found the problems that its predecessor reported.
	settleTime = 30 * time.Second
)

// reporter observes this host once per round, however many hosts ask.
type reporter struct {
	host    string
	observe func(context.Context) Observation
	now     func() time.Time

	mu      sync.Mutex
	last    Observation
	lastAt  time.Time
	readyAt time.Time
}

// get returns a new observation, or unless fresh is set, a recent one. It must not be modified.
func (r *reporter) get(ctx context.Context, fresh bool) Observation {
	r.mu.Lock()
	o, recent := r.last, r.now().Sub(r.lastAt) < Interval
	r.mu.Unlock()
	if recent && !fresh {
		return o
	}
	o, err := directio.Await(ctx, observeTimeout, func(ctx context.Context) (Observation, error) {
		o := r.observe(ctx)
		return o, ctx.Err()
	})
	if err != nil {
		silent := alarm.Undetermined.Raise(alarm.About{Detail: "its lock manager or journal does not respond"})
		o = Observation{Alarms: alarm.Render(r.host, silent)}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() == nil {
		r.last, r.lastAt = o, r.now()
	}
	if o.Ready && r.readyAt.IsZero() {
		r.readyAt = r.now()
	}
	return o
}

// settled reports whether an alarm that an observation lacks has ended.
func (r *reporter) settled(o Observation) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return o.Ready && !o.Partial && r.now().Sub(r.readyAt) >= settleTime
}
