package server

import (
	"cmp"
	"math"
	"net/http"

	"virtlvm/internal/api"
)

func (s *Server) auditLog(r *http.Request) (any, error) {
	f, err := auditFilter(r)
	if err != nil {
		return nil, err
	}
	return s.History.Audit(r.Context(), f, nil)
}

func auditFilter(r *http.Request) (api.AuditFilter, error) {
	limit, err := number(r, "limit", defaultLimit, maxLimit)
	since, badSince := timestamp(r, "since")
	until, badUntil := timestamp(r, "until")
	if err := cmp.Or(err, badSince, badUntil); err != nil {
		return api.AuditFilter{}, err
	}
	f := api.AuditFilter{Guest: r.URL.Query().Get("guest"), User: r.URL.Query().Get("user"), Since: since, Until: until, Limit: int(limit)}
	return f, nil
}

func (s *Server) clusterLog(r *http.Request) (any, error) {
	f, err := logFilter(r)
	if err != nil {
		return nil, err
	}
	return s.History.Query(r.Context(), f, nil)
}

func logFilter(r *http.Request) (api.LogFilter, error) {
	const maxText = 1000
	shared, err := auditFilter(r)
	if err != nil {
		return api.LogFilter{}, err
	}
	after, err := number(r, "after", 0, math.MaxInt64)
	if err != nil {
		return api.LogFilter{}, err
	}
	text := r.URL.Query().Get("text")
	if len(text) > maxText {
		return api.LogFilter{}, badRequest("the text to search for has %d bytes, and the limit is %d", len(text), maxText)
	}
	return api.LogFilter{AuditFilter: shared, On: r.URL.Query().Get("on"), Text: text, After: after}, nil
}
