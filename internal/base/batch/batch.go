// Package batch combines requests that wait at the same time into one operation. It starts no goroutine and never
// delays a request to wait for others: the first caller serves everybody who has arrived by the time it is ready.
package batch

import (
	"context"
	"slices"
	"sync"

	"virtlvm/internal/api"
)

// Queue has one line of waiting requests for each key. The zero value is ready for use.
type Queue[R any] struct {
	mu    sync.Mutex
	lines map[string][]*waiter[R] // the first waiter serves the current batch
}

type waiter[R any] struct {
	request R
	taken   bool
	wake    chan struct{} // closed when it has been served, or has become the first in line
	err     error
}

// Take returns a batch: the caller's own request, then those that accept admits, in order of arrival. The others keep
// their place. accept sees the batch so far and must not block; nil admits all.
type Take[R any] func(accept func(batch []R, next R) bool) []R

// Do returns when the request has been served, by this caller's serve or by that of an earlier one. The error of serve
// goes to every request that it has taken. A request that has been taken is no longer cancelled by ctx. resumed, if not nil,
// is called before the caller joins the line and after it has waited: a simulation schedules goroutines there.
func (q *Queue[R]) Do(ctx context.Context, resumed func(context.Context), key string, request R, serve func(Take[R]) error) (err error) {
	w := &waiter[R]{request: request, wake: make(chan struct{})}
	if resumed != nil {
		resumed(ctx)
	}
	first := q.join(key, w)
	if !first && !q.await(ctx, key, w) {
		return api.NewError(api.KindUnknown, key+" is busy: earlier operations have not completed in time; "+
			"see 'virtlvm command list' and try again")
	}
	if !w.taken {
		err = api.NewError(api.KindUnknown, "an operation on "+key+" was interrupted") // if serve does not return
		defer func() { q.finish(key, err) }()
	}
	if !first && resumed != nil {
		resumed(ctx)
	}
	if w.taken {
		return w.err
	}
	return serve(func(accept func([]R, R) bool) []R { return q.take(key, accept) })
}

// Len returns the number of requests that are waiting or being served.
func (q *Queue[R]) Len(key string) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.lines[key])
}

func (q *Queue[R]) join(key string, w *waiter[R]) (first bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.lines == nil {
		q.lines = map[string][]*waiter[R]{}
	}
	q.lines[key] = append(q.lines[key], w)
	return len(q.lines[key]) == 1
}

// await returns false if the waiter has left the line unserved.
func (q *Queue[R]) await(ctx context.Context, key string, w *waiter[R]) bool {
	select {
	case <-w.wake:
		return true
	case <-ctx.Done():
	}
	q.mu.Lock()
	i := slices.Index(q.lines[key], w)
	leaves := i > 0 && !w.taken
	if leaves {
		q.lines[key] = slices.Delete(q.lines[key], i, i+1)
	}
	q.mu.Unlock()
	if !leaves {
		<-w.wake
	}
	return !leaves
}

func (q *Queue[R]) take(key string, accept func([]R, R) bool) (batch []R) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, w := range q.lines[key] {
		if w.taken = i == 0 || accept == nil || accept(batch, w.request); w.taken {
			batch = append(batch, w.request)
		}
	}
	return batch
}

// finish answers the batch and wakes the next waiter.
func (q *Queue[R]) finish(key string, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	var rest []*waiter[R]
	for _, w := range q.lines[key][1:] {
		if w.taken {
			w.err = err
			close(w.wake)
		} else {
			rest = append(rest, w)
		}
	}
	if len(rest) == 0 {
		delete(q.lines, key)
		return
	}
	q.lines[key] = rest
	close(rest[0].wake)
}

// Read shares one read among the callers that wait for it. Unlike with singleflight, the read starts after each of
// them has called, so that the result is as fresh as a read of their own. They must not modify it.
func Read[T any](ctx context.Context, resumed func(context.Context), q *Queue[*T], key string, read func(context.Context) (T, error)) (result T, err error) {
	err = q.Do(ctx, resumed, key, &result, func(take Take[*T]) error {
		batch := take(nil)
		if len(batch) > 1 {
			ctx = context.WithoutCancel(ctx)
		}
		value, err := read(ctx)
		for _, into := range batch {
			*into = value
		}
		return err
	})
	return result, err
}
