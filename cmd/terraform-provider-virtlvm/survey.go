package main

import (
	"context"
	"sync"
	"sync/atomic"

	"virtlvm/internal/api"
)

// survey has the listings of the whole cluster that the resources of one plan share, so that a plan reads each only once.
//
// OpenTofu refreshes only while it plans, and starts the provider anew to apply. So the sharing begins with the first refresh,
// and whatever decides a change is read afresh. Should one process do both, its first change ends the sharing for good.
type survey struct {
	hasRefreshed atomic.Bool
	hasChanged   atomic.Bool
	// display is the token that lets the daemon share what it reads for the requests about single objects.
	display string

	guests    listing[api.ClusterGuests]
	resources listing[[]api.GuestResources]
	volumes   listing[[]api.Volume]
	policies  listing[[]api.BackupPolicy]
	grants    listing[[]api.Grant]
}

func (s *survey) isShared() bool { return s.hasRefreshed.Load() && !s.hasChanged.Load() }

// listing is an answer of the cluster. Its readers must not modify it.
type listing[T any] struct {
	once   sync.Once
	lock   chan struct{} // see turn
	answer *T
}

// list is ask for a listing, which the resources of a plan share.
func list[T any](ctx context.Context, c *cluster, l *listing[T], request func(host, context.Context) (T, error)) (T, error) {
	if !c.survey.isShared() {
		return ask(ctx, c, request)
	}
	return l.get(ctx, func() (T, error) { return ask(ctx, c, request) })
}

// get returns the first answer that read has given. A failure is not shared, since it can be the timeout of one resource.
func (l *listing[T]) get(ctx context.Context, read func() (T, error)) (none T, _ error) {
	select {
	case l.turn() <- struct{}{}:
		defer func() { <-l.turn() }()
	case <-ctx.Done():
		return none, ctx.Err()
	}
	if l.answer != nil {
		return *l.answer, nil
	}
	answer, err := read()
	if err != nil {
		return none, err
	}
	l.answer = &answer
	return answer, nil
}

// turn returns the lock of the answer. Unlike with a mutex, a resource can stop waiting for it.
func (l *listing[T]) turn() chan struct{} {
	l.once.Do(func() { l.lock = make(chan struct{}, 1) })
	return l.lock
}
