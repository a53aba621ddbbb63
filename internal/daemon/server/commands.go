package server

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/command"
)

// Commands manages background commands and lists the journal.
type Commands interface {
	List(context.Context, api.CommandFilter) ([]api.Command, error)
	AwaitEnd(ctx context.Context, id int64)
	View(ctx context.Context, id int64, fresh bool) (api.Command, error)
	Summary(context.Context) (summary api.CommandSummary, problems []*alarm.Problem, err error)

	Request(ctx context.Context, req api.CommandRequest, by string) (api.Command, error)
	Preview(ctx context.Context, req api.CommandRequest) (api.CommandPlan, error)
	Cancel(ctx context.Context, id int64, req api.CancelRequest, by string) (api.Command, error)
	Resolve(ctx context.Context, id int64, req api.ResolveRequest, by string) (api.Command, error)
}

func (s *Server) commands(r *http.Request) (any, error) {
	f, err := commandFilter(r)
	if err != nil {
		return nil, err
	}
	return s.Commands.List(r.Context(), f)
}

func commandFilter(r *http.Request) (api.CommandFilter, error) {
	limit, err := number(r, "limit", defaultLimit, maxLimit)
	if err != nil {
		return api.CommandFilter{}, err
	}
	before, err := number(r, "before", 0, math.MaxInt64)
	if err != nil {
		return api.CommandFilter{}, err
	}
	query := r.URL.Query()
	f := api.CommandFilter{Limit: int(limit), Before: before, States: slices.DeleteFunc(query["state"], func(s string) bool { return s == "" })}
	if f.Submitted, err = boolean(r, "submitted"); err != nil {
		return api.CommandFilter{}, err
	}
	if f.Since, err = timestamp(r, "since"); err != nil {
		return api.CommandFilter{}, err
	}
	return f, nil
}

func (s *Server) command(r *http.Request) (any, error) {
	id, err := commandID(r)
	if err != nil {
		return nil, err
	}
	fresh, err := boolean(r, "fresh")
	if err != nil {
		return nil, err
	}
	if host := r.URL.Query().Get("host"); host != "" {
		return s.Overview.Command(r.Context(), host, id, fresh)
	}
	return s.Commands.View(r.Context(), id, fresh)
}

// awaitCommand implements the wait parameter: a number of seconds, or true for one second.
func (s *Server) awaitCommand(r *http.Request) error {
	id, err := commandID(r)
	if err != nil {
		return err
	}
	if _, err := boolean(r, "fresh"); err != nil { // report it before waiting
		return err
	}
	if query := r.URL.Query(); query.Has("host") && query.Has("wait") {
		return badRequest("the query parameters host and wait cannot be combined")
	}
	seconds := int64(1)
	if wait, err := boolean(r, "wait"); err != nil {
		if seconds, err = number(r, "wait", 0, maxWaitSeconds); err != nil {
			return err
		}
	} else if !wait {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), time.Duration(seconds)*time.Second)
	defer cancel()
	go func() {
		select {
		case <-s.stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	s.Commands.AwaitEnd(ctx, id)
	return nil
}

// idempotencyKey returns the request's key, qualified by the caller's user ID, or "" if it has none.
func idempotencyKey(r *http.Request) (string, error) {
	const maxLength = 255
	keys := r.Header.Values(api.HeaderIdempotencyKey)
	if len(keys) == 0 {
		return "", nil
	}
	key := keys[0]
	if len(key) > 1 && key[0] == '"' && key[len(key)-1] == '"' { // a structured field string
		key = key[1 : len(key)-1]
	}
	if len(keys) > 1 || key == "" || len(key) > maxLength || strings.ContainsFunc(key, func(c rune) bool { return c < ' ' || c > '~' }) {
		return "", badRequest("%s must be a single value of 1 to %d printable ASCII characters, such as a UUID", api.HeaderIdempotencyKey, maxLength)
	}
	return fmt.Sprintf("%d:%s", callerOf(r.Context()).uid, key), nil
}

// submission reads the request for a command.
func submission(r *http.Request) (req api.CommandRequest, err error) {
	if err := decode(r, api.MaxCommandRequest, &req); err != nil {
		return req, err
	}
	req.IdempotencyKey, err = idempotencyKey(r)
	return req, err
}

func (s *Server) runCommand(r *http.Request) (any, error) {
	req, err := submission(r)
	if err != nil {
		return nil, err
	}
	ctx, cause := submitter(r)
	c, err := s.Commands.Request(ctx, req, cause)
	return accepted(c), err
}

func (s *Server) planCommand(r *http.Request) (any, error) {
	var req api.CommandRequest
	if err := decode(r, api.MaxCommandRequest, &req); err != nil {
		return nil, err
	}
	ctx, cause := submitter(r)
	req.Cause = cause
	return s.Commands.Preview(command.WithCause(ctx, cause), req)
}

func (s *Server) cancelCommand(r *http.Request) (any, error) {
	id, err := commandID(r)
	if err != nil {
		return nil, err
	}
	var req api.CancelRequest
	if err := decode(r, api.MaxSmallRequest, &req); err != nil {
		return nil, err
	}
	if host := r.URL.Query().Get("host"); host != "" {
		return s.Overview.Cancel(r.Context(), host, id, req, callerOf(r.Context()).String())
	}
	return s.Commands.Cancel(r.Context(), id, req, callerOf(r.Context()).String())
}

func (s *Server) resolveCommand(r *http.Request) (any, error) {
	id, err := commandID(r)
	if err != nil {
		return nil, err
	}
	var req api.ResolveRequest
	if err := decode(r, api.MaxSmallRequest, &req); err != nil {
		return nil, err
	}
	return s.Commands.Resolve(r.Context(), id, req, callerOf(r.Context()).String())
}

func commandID(r *http.Request) (int64, error) {
	id, err := strconv.ParseInt(r.PathValue("id"), 10, 64)
	if err != nil || id <= 0 {
		return 0, badRequest("%q is not a command id", r.PathValue("id"))
	}
	return id, nil
}
