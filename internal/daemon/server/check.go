package server

import (
	"context"
	"net/http"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

// Checker validates the configuration of hosts.
type Checker interface {
	Check(context.Context) (api.CheckReport, error)
	CheckFor(ctx context.Context, peer string) (api.CheckReport, error)
	Cluster(context.Context) ([]api.CheckReport, error)
	Fix(ctx context.Context, id, by string) (api.Command, error)
	ConfigProblems(api.Status) []*alarm.Problem
}

// checkRoutes require write access, because a check runs many programs and contacts peers as root.
func (s *Server) checkRoutes() []route {
	if s.Checker == nil {
		return nil
	}
	return []route{
		{"GET " + api.RouteCheck, AccessWrite, s.check},
		{"GET " + api.RouteCheckAlarms, AccessWrite, func(r *http.Request) (any, error) {
			reports, err := s.Checker.Cluster(r.Context())
			return alarm.Merge(alarm.OfChecks(reports)), err
		}},
		{"POST " + api.RouteRepair, AccessWrite, s.fix},
		{"GET " + api.RoutePeerCheck, AccessPeer, func(r *http.Request) (any, error) {
			return s.Checker.CheckFor(r.Context(), callerOf(r.Context()).peerName())
		}},
	}
}

func (s *Server) check(r *http.Request) (any, error) {
	cluster, err := boolean(r, "cluster")
	if err != nil {
		return nil, err
	}
	if cluster {
		return s.Checker.Cluster(r.Context())
	}
	report, err := s.Checker.Check(r.Context())
	return []api.CheckReport{report}, err
}

func (s *Server) fix(r *http.Request) (any, error) {
	var req api.RepairRequest
	if err := decode(r, api.MaxSmallRequest, &req); err != nil {
		return nil, err
	}
	return s.Checker.Fix(r.Context(), req.ID, callerOf(r.Context()).String())
}
