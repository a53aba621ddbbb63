// Package view lets the parts of one operation share what they have read about the VGs and hosts, so that each report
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
	mu      sync.Mutex
	results map[any]result
	epoch   int // counts the calls of Refresh
}

// Stamp identifies the state in which a read started.
type Stamp struct {
	Version uint64        // changes whenever this host may have changed what is read
	At      time.Duration // uptime
}

type result struct {
	Stamp
	value any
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

// Refresh empties the view of a context, including the reads that are in progress.
func Refresh(ctx context.Context) {
	if v := Of(ctx); v != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.results = nil
		v.epoch++
	}
}

// Read returns the result for a comparable key, and calls read unless the view has a recent one of the same version.
// Errors are not kept. Callers must not modify a result.
func Read[T any](ctx context.Context, key any, now Stamp, read func() (T, error)) (T, error) {
	v := Of(ctx)
	if v == nil {
		return read()
	}
	v.mu.Lock()
	last, found := v.results[key]
	epoch := v.epoch
	v.mu.Unlock()
	if found && last.Version == now.Version && now.At-last.At < maxAge {
		return last.value.(T), nil
	}
	value, err := read()
	v.mu.Lock()
	defer v.mu.Unlock()
	if err == nil && epoch == v.epoch {
		if v.results == nil {
			v.results = map[any]result{}
		}
		v.results[key] = result{now, value}
	}
	return value, err
}
