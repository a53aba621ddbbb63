package server

import (
	"context"
	"net/http"

	"virtlvm/docs"
	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/summary"
)

func (s *Server) version(r *http.Request) (any, error) {
	v := s.Version
	v.Peer = callerOf(r.Context()).peerName()
	return v, nil
}

func (s *Server) status(r *http.Request) (any, error) {
	st := s.CompleteStatus(r.Context(), s.Engine.Status(r.Context()))
	if !callerOf(r.Context()).readsHistory() {
		st.EventsWithheld = len(st.Events)
		st.Events = nil
	}
	return st, nil
}

// CompleteStatus adds to the status of the engine what the rest of the daemon knows.
func (s *Server) CompleteStatus(ctx context.Context, st api.Status) api.Status {
	st.Version, st.Spool, st.Drained = s.Version, s.Spool(), s.drained()
	counts, problems, err := s.Commands.Summary(ctx)
	if err != nil { // Status.Database reports the cause
		s.Log.Debug("cannot count the commands", "err", err)
	}
	if st.Commands = counts; s.Checker != nil {
		problems = append(problems, s.Checker.ConfigProblems(st)...)
	}
	alarm.AddProblems(&st, alarm.Render(st.Host, problems...)...)
	st.Alarms = append(alarm.OfFields(st), st.Alarms...)
	return st
}

func (s *Server) drained() bool { return s.Drained != nil && s.Drained() }

func (s *Server) volume(r *http.Request) (any, error) {
	return s.Engine.ShowVolume(r.Context(), r.URL.Query().Get("volume"))
}

func (s *Server) handoff(r *http.Request) (any, error) {
	h, err := s.Engine.Handoff(r.Context(), r.URL.Query().Get("guest"))
	summary.LabelMigrations(h.Migrations)
	return h, err
}

func (s *Server) hooks(r *http.Request) (any, error) {
	limit, err := number(r, "limit", defaultLimit, maxLimit)
	if err != nil {
		return nil, err
	}
	return s.Journal.HookCalls(r.Context(), int(limit), r.URL.Query().Get("guest"))
}

func (s *Server) activate(r *http.Request) (any, error) {
	var req api.VolumeRequest
	if err := decode(r, api.MaxSmallRequest, &req); err != nil {
		return nil, err
	}
	return s.Engine.Activate(r.Context(), req, callerOf(r.Context()).String())
}

func (s *Server) deactivate(r *http.Request) (any, error) {
	var req api.VolumeRequest
	if err := decode(r, api.MaxSmallRequest, &req); err != nil {
		return nil, err
	}
	return s.Engine.Deactivate(r.Context(), req, callerOf(r.Context()).String())
}

func (s *Server) fenced(r *http.Request) (any, error) {
	var req api.FencedRequest
	if err := decode(r, api.MaxSmallRequest, &req); err != nil {
		return nil, err
	}
	return s.Engine.DeclareFenced(r.Context(), req, callerOf(r.Context()).String())
}

func specification(*http.Request) (any, error) {
	return document{"application/yaml", docs.OpenAPI}, nil
}
