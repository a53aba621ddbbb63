package server

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
)

func (s *Server) hook(r *http.Request) (any, error) {
	var call api.HookCall
	if err := decode(r, maxBody, &call); err != nil {
		return nil, err
	}
	call.Spooled = false // only the daemon itself reads the spool
	header := r.Header.Get(api.HeaderHookTimeout)
	if header == "" {
		return s.Engine.Hook(r.Context(), call), nil
	}
	millis, err := strconv.ParseInt(header, 10, 32)
	if err != nil || millis <= 0 {
		return nil, api.Errorf(api.KindBadRequest, "header %s must be a positive number, not %q", api.HeaderHookTimeout, header)
	}
	return stream(func(w http.ResponseWriter) {
		s.superviseHook(r.Context(), w, call, time.Duration(millis)*time.Millisecond)
	}), nil
}

// superviseHook answers with the engine's verdict, or with a refusal once the call has made no
// progress for timeout. The refusal does not wait for the engine, which may be blocked in LVM.
// The engine runs on the handler's goroutine so that a shutdown waits for its rollback.
func (s *Server) superviseHook(ctx context.Context, w http.ResponseWriter, call api.HookCall, timeout time.Duration) {
	ctx, progress := api.WithProgress(ctx)
	ctx, cancel := context.WithCancel(ctx)
	var supervisor sync.WaitGroup
	defer supervisor.Wait()
	defer cancel()
	stalled := false
	supervisor.Go(func() {
		if stalled = awaitStall(ctx, w, progress, timeout); !stalled {
			return
		}
		cancel()
		advice := cmp.Or(strings.Join(s.Engine.LockHolders(), "; "), api.BusyAdvice)
		busy := api.Errorf(api.KindStuck, "virtlvmd is busy: the request made no progress within hook.deadline (waited %v); %s",
			timeout.Round(time.Second), advice)
		s.sendJSON(w, busy.Kind.HTTPStatus(), busy)
		s.Log.Warn("hook call timed out", "op", call.Op, "guest", call.Guest, "timeout", timeout)
	})
	verdict := s.Engine.Hook(ctx, call)
	cancel()
	supervisor.Wait()
	if !stalled {
		s.sendJSON(w, http.StatusOK, verdict)
	}
}

// awaitStall sends heartbeats until ctx ends (false) or timeout passes without progress (true).
func awaitStall(ctx context.Context, w http.ResponseWriter, progress <-chan struct{}, timeout time.Duration) bool {
	stall := time.NewTimer(timeout)
	defer stall.Stop()
	heartbeat := time.NewTicker(timeout / 10)
	defer heartbeat.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-progress:
			stall.Reset(timeout)
		case <-heartbeat.C:
			_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout))
			w.WriteHeader(http.StatusProcessing)
		case <-stall.C:
			if len(progress) == 0 {
				return true
			}
		}
	}
}
