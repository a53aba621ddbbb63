package server

import (
	"net/http"

	"virtlvm/internal/api"
)

func (s *Server) report(r *http.Request) (any, error) {
	var q api.ReportRequest
	if err := decode(r, 4<<10, &q); err != nil {
		return nil, err
	}
	if err := api.CheckHostName(q.Host); q.Host != "" && err != nil {
		return nil, badRequest("%v; see %s", err, api.Advise("virtlvm host list"))
	}
	return s.Report(r.Context(), q)
}
