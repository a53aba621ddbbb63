package server

import (
	"net/http"

	"virtlvm/internal/api"
)

// backupStatus answers api.RouteBackupStatus.
func (s *Server) backupStatus(r *http.Request) (any, error) {
	proof, err := boolean(r, "proof")
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	if query.Has("require") && query.Get("require") == "" { // every guest would meet it
		return nil, badRequest("require is empty; specify terms such as age=26h")
	}
	return s.Backups.Query(r.Context(), api.BackupStatusQuery{Guest: query.Get("guest"), Proof: proof, Require: query.Get("require")})
}
