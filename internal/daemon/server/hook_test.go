package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// waitingEngine allows every hook call after wait returns, even a cancelled one.
type waitingEngine struct {
	Engine
	wait func(context.Context)
}

func (e waitingEngine) Hook(ctx context.Context, _ api.HookCall) api.HookVerdict {
	e.wait(ctx)
	return api.HookVerdict{Allow: true}
}

func (waitingEngine) LockHolders() []string { return nil }

func waitingServer(wait func(context.Context)) *Server {
	return New(Options{Engine: waitingEngine{wait: wait}, Log: slog.New(slog.DiscardHandler)})
}

func asRoot(ctx context.Context) context.Context {
	return context.WithValue(ctx, callerKey{}, caller{known: true, writable: true})
}

type heartbeatRecorder struct {
	*httptest.ResponseRecorder
	heartbeats int
	answered   time.Time
}

func (r *heartbeatRecorder) WriteHeader(status int) {
	if status == http.StatusProcessing {
		r.heartbeats++
		return
	}
	r.answered = time.Now()
	r.ResponseRecorder.WriteHeader(status)
}

func TestHookTimeoutCountsFromLastProgress(t *testing.T) {
	for name, tt := range map[string]struct {
		header              string
		steps               []int // seconds between progress reports
		status              int
		seconds, heartbeats int
	}{
		"immediate":       {"60000", nil, 200, 0, 0},
		"advancing queue": {"60000", []int{50, 50, 50}, 200, 150, 25},
		"no progress":     {"60000", []int{500}, 503, 60, 10},
		"progress stops":  {"60000", []int{50, 500, 1, 1}, 503, 110, 18},
		"older hook":      {"", []int{500}, 200, 500, 0},
		"zero timeout":    {"0", nil, 400, 0, 0},
		"invalid timeout": {"soon", nil, 400, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cancelled, began := false, time.Now()
				s := waitingServer(func(ctx context.Context) {
					for _, step := range tt.steps {
						time.Sleep(time.Duration(step) * time.Second)
						api.ReportProgress(context.WithoutCancel(ctx))
					}
					cancelled = ctx.Err() != nil
				})
				r := httptest.NewRequestWithContext(asRoot(t.Context()), http.MethodPost, api.RouteHook, strings.NewReader(`{"op":"prepare"}`))
				r.Header.Set(api.HeaderHookTimeout, tt.header)
				w := &heartbeatRecorder{ResponseRecorder: httptest.NewRecorder()}
				s.mux.ServeHTTP(w, r)

				assert.Equal(t, tt.status, w.Code)
				assert.Equal(t, time.Duration(tt.seconds)*time.Second, w.answered.Sub(began))
				assert.InDelta(t, tt.heartbeats, w.heartbeats, float64(min(1, tt.heartbeats)))
				assert.Equal(t, tt.status == 503, cancelled, "the engine must roll back a refused call")
				assert.Equal(t, tt.status == 503, strings.Contains(w.Body.String(), "is busy"))
				assert.Equal(t, tt.status == 200, strings.Contains(w.Body.String(), "allow"))
			})
		})
	}
}

// No call is answered until all have reached the engine, so any limit on the way would block.
func TestHundredSimultaneousHookCalls(t *testing.T) {
	const calls = 100
	var arrived atomic.Int32
	all := make(chan struct{})
	srv := waitingServer(func(ctx context.Context) {
		if arrived.Add(1) == calls {
			close(all)
		}
		select {
		case <-all:
		case <-ctx.Done():
		}
	}).HTTP(true)
	srv.ConnContext = func(ctx context.Context, _ net.Conn) context.Context { return asRoot(ctx) }
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	require.NoError(t, err)
	go func() { _ = srv.Serve(l) }()
	defer func() { _ = srv.Close() }()
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", path)
	}}}
	body := fmt.Sprintf(`{"op":"prepare","xml":%q}`, strings.Repeat("A", api.MaxSmallRequest))
	var hooks sync.WaitGroup
	for range calls {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://virtlvmd"+api.RouteHook, strings.NewReader(body))
		require.NoError(t, err)
		r.Header.Set(api.HeaderHookTimeout, "60000")
		hooks.Go(func() {
			if resp, err := client.Do(r); assert.NoError(t, err) {
				assert.Equal(t, http.StatusOK, resp.StatusCode)
				assert.NoError(t, resp.Body.Close())
			}
		})
	}
	hooks.Wait()
}
