// Package view lets the parts of one operation share what they have read about hosts and guests, so that each query
// runs once instead of once per caller. A view travels in a context; without one, nothing is shared.
package view

import (
	"context"
	"sync"
	"time"
)

// maxAge limits how long a result is shared, in case an operation waits.
const maxAge = 15 * time.Second

// View contains the results of one operation. The zero value is empty, and it is safe for concurrent use.
type View struct {
	// Display is set if the results are only shown. If LVM must list a VG for them, it does not wait for the lock.
	Display bool
	// Observes is set if the results only lead to alarms, or to commands that make their own plans.
	Observes bool
	// batch is the token of the previews that share it; see Pool.JoinBatch.
	batch string

	mu      sync.Mutex
	results map[any]*result
}

// Stamp identifies the state in which a read started.
type Stamp struct {
	Version uint64        // changes whenever this host may have changed what is read
	At      time.Duration // uptime
}

// serves reports whether a read that started in this state is good for a later caller.
func (s Stamp) serves(now Stamp) bool {
	return s.Version == now.Version && now.At-s.At < maxAge
}

type result struct {
	Stamp
	ended chan struct{} // closed when the read has ended; the other fields are then final
	value any
	valid bool
}

type contextKey struct{}

// With returns a context with the given view, or with none if v is nil.
func With(ctx context.Context, v *View) context.Context {
	return context.WithValue(ctx, contextKey{}, v)
}

// New returns a context with an empty view.
func New(ctx context.Context) context.Context { return With(ctx, &View{}) }

// Of returns the view of a context, or nil.
func Of(ctx context.Context) *View {
	v, _ := ctx.Value(contextKey{}).(*View)
	return v
}

// Ensure is New unless the context already has a view.
func Ensure(ctx context.Context) context.Context {
	if Of(ctx) != nil {
		return ctx
	}
	return New(ctx)
}

// ForDisplay returns a context with the empty view of a display.
func ForDisplay(ctx context.Context) context.Context { return With(ctx, &View{Display: true}) }

// ForObserver returns a context with an empty view that Observes.
func ForObserver(ctx context.Context) context.Context { return With(ctx, &View{Observes: true}) }

// OnlyObserves reports whether the view of a context serves an observer, or the previews of a batch.
func OnlyObserves(ctx context.Context) bool {
	v := Of(ctx)
	return v != nil && (v.Observes || v.batch != "")
}

// IsDisplay reports whether the view of a context serves a display.
func IsDisplay(ctx context.Context) bool {
	v := Of(ctx)
	return v != nil && v.Display
}

// ForDecision replaces the view of a display with an empty one, and keeps any other.
func ForDecision(ctx context.Context) context.Context {
	if IsDisplay(ctx) {
		return New(ctx)
	}
	return ctx
}

// Refresh empties the view of a context, including the reads that are in progress.
func Refresh(ctx context.Context) {
	if v := Of(ctx); v != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.results = nil
	}
}

// Read returns the result for a comparable key, and calls read unless the view has a recent one of the same version. It
// waits for such a read that is in progress, so read must not ask for the same key. Errors are not kept. Callers must not
// modify a result.
func Read[T any](ctx context.Context, key any, now Stamp, read func() (T, error)) (value T, err error) {
	v := Of(ctx)
	if v == nil {
		return read()
	}
	r, isNew := v.claim(key, now)
	if !isNew {
		if r.await(ctx) {
			return r.value.(T), nil
		}
		return read()
	}
	defer v.end(key, r)
	value, err = read()
	r.value = value
	r.valid = err == nil
	return value, err
}

// Peek returns the result that Read would return without a read or a wait.
func Peek[T any](ctx context.Context, key any, now Stamp) (value T, found bool) {
	v := Of(ctx)
	if v == nil {
		return value, false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	r := v.results[key]
	if r == nil || !r.serves(now) || !r.hasEnded() {
		return value, false
	}
	return r.value.(T), true
}

// Offer gives a view the result of a read that started at a stamp, unless it has one that is as good.
func Offer(ctx context.Context, key any, at Stamp, value any) {
	v := Of(ctx)
	if v == nil {
		return
	}
	if r, isNew := v.claim(key, at); isNew {
		r.value = value
		r.valid = true
		v.end(key, r)
	}
}

// claim returns the result that serves a caller, or else a new one, which the caller must end.
func (v *View) claim(key any, now Stamp) (r *result, isNew bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if last := v.results[key]; last != nil && last.serves(now) {
		return last, false
	}
	if v.results == nil {
		v.results = map[any]*result{}
	}
	r = &result{Stamp: now, ended: make(chan struct{})}
	v.results[key] = r
	return r, true
}

func (v *View) end(key any, r *result) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !r.valid && v.results[key] == r {
		delete(v.results, key)
	}
	close(r.ended)
}

// await reports whether a read has succeeded. A finished one counts even if ctx has ended.
func (r *result) await(ctx context.Context) bool {
	if r.hasEnded() {
		return r.valid
	}
	select {
	case <-r.ended:
		return r.valid
	case <-ctx.Done():
		return false
	}
}

func (r *result) hasEnded() bool {
	select {
	case <-r.ended:
		return true
	default:
		return false
	}
}
