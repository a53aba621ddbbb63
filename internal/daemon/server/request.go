package server

import (
	"context"
	"net/http"
	"time"

	"virtlvm/internal/api"
)

// halfCloseGrace is how long a query continues after the client has closed its sending side,
// as `echo ... | virtlvm relay` does. Requests that change something are cancelled immediately.
const halfCloseGrace = 30 * time.Second

// guard wraps a handler with access control, validation and the caller's limits.
func (s *Server) guard(need Access, handle func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c := callerOf(r.Context())
		if c.refused != nil {
			w.Header().Set("Connection", "close")
			s.respond(w, r, nil, c.refused)
			return
		}
		if err := s.serve(w, r, need, handle); err != nil {
			s.respond(w, r, nil, err)
		}
	}
}

// serve responds to a request, or returns the reason why its handler was not called.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, need Access, handle func(*http.Request) (any, error)) error {
	c, isQuery := callerOf(r.Context()), r.Method != http.MethodPost && !follows(r)
	if isQuery {
		ctx, cancel := s.withGrace(r.Context())
		defer cancel()
		r = r.WithContext(ctx)
	}
	refusal := s.may(r, need)
	if refusal != nil {
		r, handle, refusal = s.asDelegate(r, refusal)
	}
	audited := s.audit(r)
	if refusal != nil {
		audited(nil, refusal)
		if c.peer != nil { // not recorded in the journal
			s.Log.Warn("refused a request", "caller", c, "method", r.Method, "path", r.URL.Path, "reason", refusal)
		}
		return refusal
	}
	if err := checkQuery(r); err != nil {
		audited(nil, err)
		return err
	}
	if r.Pattern == "GET "+api.RouteCommand { // a long poll must not occupy a worker
		if err := s.awaitCommand(r); err != nil {
			return err
		}
	}
	r = s.displays.attach(r)
	var result any
	var err error
	compute, send := func() { result, err = handle(r) }, func() { s.respond(w, r, result, err) }
	if c.limits != nil && isQuery && need != AccessAny {
		return c.limits.queries.run(r.Context(), c.uid, compute, send)
	}
	compute()
	audited(result, err)
	send()
	return nil
}

// withGrace returns a context that ends halfCloseGrace after ctx, or sooner during a shutdown.
func (s *Server) withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		defer cancel()
		select {
		case <-time.After(halfCloseGrace):
		case <-s.stopping:
		case <-own.Done():
		}
	})
	return own, func() {
		stop()
		cancel()
	}
}
