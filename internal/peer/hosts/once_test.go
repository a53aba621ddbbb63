package hosts

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/operation"
)

// lateHost fails each call after a delay, unless it is back. It answers greetings only if it is merely slow.
type lateHost struct {
	delay        time.Duration
	isSlow, back atomic.Bool
	calls        atomic.Int32
}

func (h *lateHost) Call(ctx context.Context, _, path string, _, _ any) error {
	isGreeting := path == api.CallHello.Path
	if !isGreeting {
		h.calls.Add(1)
	}
	if h.back.Load() || (isGreeting && h.isSlow.Load()) {
		return nil
	}
	select {
	case <-time.After(h.delay):
	case <-ctx.Done():
	}
	return api.NewError(api.KindUnknown, "timed out")
}

func TestOnceAsksASilentHostOnce(t *testing.T) {
	for name, c := range map[string]struct {
		delay     time.Duration
		isSlow    bool
		operation operation.ID
		want      int32
	}{
		"silent":            {delay: 15 * time.Second, operation: "one", want: 1},
		"slow":              {delay: 15 * time.Second, isSlow: true, operation: "one", want: 3},
		"refusing":          {delay: 100 * time.Millisecond, operation: "one", want: 3},
		"without operation": {delay: 15 * time.Second, want: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := &lateHost{delay: c.delay}
				host.isSlow.Store(c.isSlow)
				once := &Once{Via: host}
				for range 3 {
					require.Error(t, once.Call(operation.With(t.Context(), c.operation), "kvm-b", "/question", nil, nil))
				}
				assert.Equal(t, c.want, host.calls.Load())
			})
		})
	}
}

func TestSilenceEnds(t *testing.T) {
	for name, end := range map[string]func(context.Context, *Once){
		"with time": func(context.Context, *Once) { time.Sleep(silenceLasts) },
		"with an answer to another operation": func(ctx context.Context, once *Once) {
			_ = once.Call(operation.With(ctx, operation.New()), "kvm-b", "/question", nil, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := &lateHost{delay: 15 * time.Second}
				once := &Once{Via: host}
				ctx := operation.With(t.Context(), operation.New())
				assert.Equal(t, api.KindUnknown, api.KindOf(once.Call(ctx, "kvm-b", "/question", nil, nil)))

				host.back.Store(true)
				assert.Equal(t, api.KindUnreachable, api.KindOf(once.Call(ctx, "kvm-b", "/question", nil, nil)), "it was not sent")
				end(ctx, once)
				require.NoError(t, once.Call(ctx, "kvm-b", "/question", nil, nil))
			})
		})
	}
}
