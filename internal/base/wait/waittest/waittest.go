// Package waittest provides contexts whose deadline does not depend on the speed of the machine.
package waittest

import (
	"context"
	"time"
)

// Overdue is a context whose deadline has passed, but whose timer has not fired yet.
type Overdue struct{ context.Context }

// Deadline returns a time in the past.
func (Overdue) Deadline() (time.Time, bool) { return time.Unix(1, 0), true }

// Until returns a context that times out when it receives from expire.
func Until(parent context.Context, expire <-chan struct{}) context.Context {
	ctx, cancel := context.WithCancel(parent)
	go func() {
		defer cancel()
		select {
		case <-expire:
		case <-ctx.Done():
		}
	}()
	return timedOut{ctx}
}

type timedOut struct{ context.Context }

func (c timedOut) Err() error {
	if c.Context.Err() == nil {
		return nil
	}
	return context.DeadlineExceeded
}

// Value hides the embedded context from derived ones, which would otherwise report that it was cancelled.
func (timedOut) Value(any) any { return nil }
