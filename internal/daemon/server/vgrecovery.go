package server

import (
	"net/http"

	"virtlvm/internal/api"
)

func (s *Server) vgRecovery(r *http.Request) (any, error) {
	var q api.VGRecoveryRequest
	if err := decode(r, api.MaxPeerRequest, &q); err != nil { // it can contain a VG's metadata
		return nil, err
	}
	return s.VGRecovery(r.Context(), q)
}

// worksWithoutLockspaces reports whether a peer route must serve the last known hosts when no lockspace vouches for them.
func worksWithoutLockspaces(pattern string) bool {
	switch pattern {
	case "POST " + api.RoutePeerAlarms, "POST " + api.RoutePeerMetadata, "POST " + api.CallReport.Path, "POST " + api.RoutePeerSigns:
		return true
	}
	return false
}
