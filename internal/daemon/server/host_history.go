package server

import (
	"net/http"

	"virtlvm/internal/api"
)

func (s *Server) hostHistory(r *http.Request) (any, error) {
	host := r.URL.Query().Get("host")
	if err := api.CheckHostName(host); host != "" && err != nil {
		return nil, badRequest("%v", err)
	}
	return s.HostHistory(r.Context(), host)
}
