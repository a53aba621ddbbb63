package server

import (
	"net/http"

	"virtlvm/internal/api"
)

// grants answers api.RouteGrants.
func (s *Server) grants(r *http.Request) (any, error) {
	c := callerOf(r.Context())
	if c.readsHistory() {
		return s.Delegation.Grants(r.Context())
	}
	return s.Delegation.GrantsOf(r.Context(), c.groups)
}

// access answers api.RouteAccess.
func (s *Server) access(r *http.Request) (any, error) {
	c := callerOf(r.Context())
	answer := api.Access{Level: api.LevelReader, Grants: []api.Grant{}, Guests: []api.GuestAccess{}}
	if c.isRoot() {
		answer.Level = api.LevelRoot
		return answer, nil
	}
	if c.readsHistory() {
		answer.Level = api.LevelMember
		return answer, nil
	}

	grants, err := s.Delegation.GrantsOf(r.Context(), c.groups)
	if err != nil || len(grants) == 0 {
		return answer, err
	}
	guests, err := s.Delegation.Guests(r.Context(), grants)
	return api.Access{Level: api.LevelDelegate, Grants: grants, Guests: guests}, err
}
