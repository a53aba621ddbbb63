package server

import (
	"context"
	"fmt"
	"net/http"

	"virtlvm/internal/api"
	"virtlvm/internal/run"
)

// Processes holds volumes for the lifetime of local processes.
type Processes interface {
	HoldForProcess(ctx context.Context, caller run.Process, req api.ProcessHoldRequest, by string) (api.Command, error)
	ReleaseProcess(ctx context.Context, pid int) (api.ProcessRelease, error)
}

// holdForProcess takes the PID from the socket, because the caller may be in another PID namespace.
func (s *Server) holdForProcess(r *http.Request) (any, error) {
	var req api.ProcessHoldRequest
	if err := decode(r, maxSmallBody, &req); err != nil {
		return nil, err
	}
	c := callerOf(r.Context())
	start, err := run.ProcessStart(c.pid)
	if err != nil {
		return nil, api.NewError(api.KindUnsupported, fmt.Sprintf("cannot hold volumes for the calling process: %v; use 'virtlvm volume activate'", err))
	}
	return s.Engine.HoldForProcess(r.Context(), run.Process{PID: c.pid, Start: start}, req, c.String())
}

func (s *Server) releaseProcess(r *http.Request) (any, error) {
	var req api.ProcessReleaseRequest
	if err := decode(r, maxSmallBody, &req); err != nil {
		return nil, err
	}
	return s.Engine.ReleaseProcess(r.Context(), req.PID)
}
