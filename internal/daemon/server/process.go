package server

import (
	"context"
	"net/http"

	"virtlvm/internal/api"
)

// Processes holds volumes for the lifetime of local processes.
type Processes interface {
	HoldForPID(ctx context.Context, pid int, req api.ProcessHoldRequest, by string) (api.Command, error)
	ReleaseProcess(ctx context.Context, pid int) (api.ProcessRelease, error)
}

// holdForProcess takes the PID from the socket, because the caller may be in another PID namespace.
func (s *Server) holdForProcess(r *http.Request) (any, error) {
	var req api.ProcessHoldRequest
	if err := decode(r, api.MaxSmallRequest, &req); err != nil {
		return nil, err
	}
	c := callerOf(r.Context())
	return s.Engine.HoldForPID(r.Context(), c.pid, req, c.String())
}

func (s *Server) releaseProcess(r *http.Request) (any, error) {
	var req api.ProcessReleaseRequest
	if err := decode(r, api.MaxSmallRequest, &req); err != nil {
		return nil, err
	}
	return s.Engine.ReleaseProcess(r.Context(), req.PID)
}
