package hosts

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/operation"
)

const (
	// greetAfter is how long a call waits before it asks whether the host is there at all.
	greetAfter = time.Second
	// longWait is the wait that is worth sparing. A host that fails sooner is simply asked again.
	longWait = 2500 * time.Millisecond
	// silenceLasts is how long a failure stands for later calls, so that a command which waits for a host notices its return.
	silenceLasts = 20 * time.Second
)

// Once is a caller with which an operation waits only once for a silent host. Its further calls of that host fail at once, and
// are not sent. A host is silent if it has answered neither a call nor a greeting beside it, so a host that is merely slow is
// asked each time. Any answer from the host, also to another operation, ends its silence. Once is safe for concurrent use.
type Once struct {
	Via api.Caller

	mu     sync.Mutex
	silent map[question]silence
}

type question struct {
	op   operation.ID
	host string
}

type silence struct {
	noticed time.Time
	reason  error
}

// Call implements api.Caller.
func (o *Once) Call(ctx context.Context, host, path string, in, out any) error {
	q := question{operation.Of(ctx), host}
	if q.op == "" {
		return o.call(ctx, host, path, in, out)
	}
	if reason := o.recall(q); reason != nil {
		return reason
	}

	began := time.Now()
	greeted, err := o.callAndGreet(ctx, host, path, in, out)
	if !isAnswer(err) && !greeted && time.Since(began) >= longWait {
		o.remember(q, err)
	}
	return err
}

func isAnswer(err error) bool { return err == nil || api.Answered(err) }

func (o *Once) call(ctx context.Context, host, path string, in, out any) error {
	err := o.Via.Call(ctx, host, path, in, out)
	if isAnswer(err) {
		o.mu.Lock()
		defer o.mu.Unlock()
		maps.DeleteFunc(o.silent, func(q question, _ silence) bool { return q.host == host })
	}
	return err
}

// callAndGreet is call, and also reports whether the host has answered a greeting meanwhile.
func (o *Once) callAndGreet(ctx context.Context, host, path string, in, out any) (greeted bool, _ error) {
	greeting, cancel := context.WithCancel(ctx)
	defer cancel()
	var answered atomic.Bool
	timer := time.AfterFunc(greetAfter, func() { answered.Store(isAnswer(api.CallHello.Send(greeting, o.Via, host, api.None{}))) })
	defer timer.Stop()

	err := o.call(ctx, host, path, in, out)
	return answered.Load(), err
}

func (o *Once) recall(q question) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.silent, func(_ question, s silence) bool { return time.Since(s.noticed) >= silenceLasts })
	return o.silent[q].reason
}

// remember notes a silence with the error for the later calls. Unlike that of the failed call, their outcome is known.
func (o *Once) remember(q question, failure error) {
	if api.KindOf(failure) != api.KindUnreachable {
		failure = api.Errorf(api.KindUnreachable, "cannot reach %s: it has not answered an earlier request; run %s",
			q.host, api.Advise("virtlvm peer test %s", q.host))
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.silent == nil {
		o.silent = map[question]silence{}
	}
	o.silent[q] = silence{noticed: time.Now(), reason: failure}
}
