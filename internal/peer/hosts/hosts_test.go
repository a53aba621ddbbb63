package hosts_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/hosts"
)

var (
	errBroken = errors.New("broken")
	callCount = api.PeerCall[int, int]{Path: "/v1/peer/count", Feature: api.FeatureHostFailures}
)

type lockspaces struct {
	live, down []string
	err        error
}

func (l lockspaces) Membership(context.Context, ...string) (live, down []string, err error) {
	return l.live, l.down, l.err
}

// noRoute is the reply of a daemon that does not know a path.
type noRoute struct{ error }

func (noRoute) Answered()       {}
func (n noRoute) Unwrap() error { return n.error }

func TestEachHostIsInExactlyOnePart(t *testing.T) {
	cluster := lockspaces{live: []string{"silent", "self", "old", "empty", "busy"}, down: []string{"dead"}, err: errBroken}
	peers := api.CallerFunc(func(_ context.Context, host, _ string, in, out any) error {
		switch host {
		case "busy":
			*out.(*int) = in.(int) + 1
		case "silent":
			*out.(*int) = 9
			return errBroken
		case "old":
			return noRoute{api.NewError(api.KindNotFound, "no such route")}
		}
		return nil
	})
	local := func(_ context.Context, caller string, q int) (int, error) {
		assert.Equal(t, "self", caller)
		return -q, nil
	}

	answers, missing := hosts.Ask(t.Context(), hosts.All(t.Context(), cluster, "self"), peers, callCount, local, 4)

	assert.Equal(t, []string{"self", "busy", "empty"}, answers.Hosts())
	assert.Equal(t, []int{-4, 5, 0}, answers.Values())
	for host, want := range map[string]bool{"empty": true, "silent": false, "old": false, "dead": false} {
		_, answered := answers.Of(host)
		assert.Equal(t, want, answered, host)
		assert.Equal(t, want, missing.Of(host) == nil, host)
	}
	assert.Equal(t, []string{hosts.Unknown, "old", "silent", "dead"}, missing.Hosts())
	assert.Equal(t, map[string]error{"dead": hosts.ErrDown}, missing.Except(hosts.Silent).ByHost())
	assert.Equal(t, errBroken, missing.Of(hosts.Unknown))
	assert.Equal(t, errBroken, missing.Of("silent"))
	assert.ErrorContains(t, missing.Of("old"), "too old")
}

func TestGroups(t *testing.T) {
	cluster := lockspaces{live: []string{"c", "b", "a"}}
	assert.Equal(t, []string{"a", "c"}, hosts.Others(t.Context(), cluster, "b").Names)
	assert.Equal(t, []string{"b", "a", "c"}, hosts.All(t.Context(), cluster, "b").Names)
	assert.Equal(t, []string{"b"}, hosts.All(t.Context(), lockspaces{}, "b").Names, "without a lockspace")

	for before, want := range map[time.Duration]time.Duration{0: time.Minute, time.Second: time.Second, time.Hour: time.Minute} {
		assert.Equal(t, want, hosts.Group{Timeout: before}.Within(time.Minute).Timeout)
	}
}

func TestHostThatIsAskedIsNotDown(t *testing.T) {
	group := hosts.Group{Names: []string{"a"}, Down: []string{"a"}}
	assert.Empty(t, hosts.Tell(t.Context(), group, func(context.Context, string) error { return nil }))
}

func TestCallThatNeverReturnsIsNoAnswer(t *testing.T) {
	missing := hosts.Tell(t.Context(), hosts.Group{Names: []string{"a"}}, func(context.Context, string) error {
		runtime.Goexit()
		return nil
	})
	assert.Error(t, missing.Of("a"))
}

func TestCallsRunSideBySide(t *testing.T) {
	var names []string
	for i := range 128 {
		names = append(names, fmt.Sprint("kvm-", i))
	}
	for parallel, want := range map[int]time.Duration{0: 2 * time.Second, 1: 128 * time.Second, 128: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var calls atomic.Int32
			began := time.Now()
			missing := hosts.Tell(t.Context(), hosts.Group{Names: names, Parallel: parallel}, func(context.Context, string) error {
				calls.Add(1)
				time.Sleep(time.Second)
				return nil
			})
			assert.Empty(t, missing)
			assert.EqualValues(t, len(names), calls.Load())
			assert.Equal(t, want, time.Since(began))
		})
	}
}

func TestEachOtherHostHasItsOwnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		takes := map[string]time.Duration{"hangs": time.Hour, "works": 900 * time.Millisecond, "self": time.Minute}
		group := hosts.Group{Self: "self", Names: []string{"hangs", "works", "self"}, Timeout: time.Second, Parallel: 1}
		missing := hosts.Tell(t.Context(), group, func(ctx context.Context, host string) error {
			select {
			case <-time.After(takes[host]):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		assert.Equal(t, map[string]error{"hangs": context.DeadlineExceeded}, missing.ByHost())
	})
}
