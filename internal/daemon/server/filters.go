package server

import (
	"context"
	"net/http"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

// guestFilter reads the query parameters guest and tag. An empty guest is refused, because it is usually an unset variable.
func guestFilter(r *http.Request) (api.GuestFilter, error) {
	query := r.URL.Query()
	f := api.GuestFilter{Guest: query.Get("guest"), Tags: query["tag"]}
	if query.Has("guest") && f.Guest == "" {
		return f, badRequest("query parameter %q must not be empty", "guest")
	}
	return f, api.CheckTags(f.Tags...)
}

// filtered returns the handler of a list of guests.
func filtered[T any](list func(context.Context, api.GuestFilter) (T, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		f, err := guestFilter(r)
		if err != nil {
			return nil, err
		}
		return list(r.Context(), f)
	}
}

// guests answers api.RouteGuests.
func (s *Server) guests(ctx context.Context, f api.GuestFilter) ([]api.Guest, error) {
	if f.Guest == "" {
		return s.Engine.ListGuests(ctx)
	}
	return s.LocalGuest(ctx, f.Guest)
}

// clusterGuest answers api.RouteClusterGuest. A guest is not found only if all hosts that are up have answered.
func (s *Server) clusterGuest(ctx context.Context, f api.GuestFilter) (api.ClusterGuest, error) {
	found, err := s.Cluster(ctx, f)
	switch {
	case err != nil:
		return api.ClusterGuest{}, err
	case len(found.Guests) == 1:
		return found.Guests[0], nil
	case len(found.Guests) > 1:
		return api.ClusterGuest{}, badRequest("different guests are named %q; specify the UUID, such as %s or %s",
			f.Guest, found.Guests[0].UUID, found.Guests[1].UUID)
	case len(found.Unreachable) > 0:
		return api.ClusterGuest{}, api.Errorf(api.KindUnknown, "guest %q was not found, but %s did not answer and may have it; see %s",
			f.Guest, strings.Join(found.Unreachable, ", "), api.Advise("virtlvm host list"))
	}
	return api.ClusterGuest{}, api.Errorf(api.KindNotFound, "guest %q not found; see %s", f.Guest, api.Advise("virtlvm list"))
}

// resources answers api.RouteGuestResources, for which an empty guest means all.
func (s *Server) resources(r *http.Request) (any, error) {
	query := r.URL.Query()
	if err := api.CheckTags(query["tag"]...); err != nil {
		return nil, err
	}
	return s.Overview.Resources(r.Context(), query.Get("guest"), query["tag"]...)
}

// volumes answers api.RouteVolumes.
func (s *Server) volumes(r *http.Request) (any, error) {
	f, err := volumeFilter(r)
	if err != nil {
		return nil, err
	}
	if f.Purposes || f.Brief {
		return s.Overview.SelectVolumes(r.Context(), f)
	}
	return s.Engine.Volumes(r.Context(), f.VG)
}

func volumeFilter(r *http.Request) (f api.VolumeFilter, err error) {
	query := r.URL.Query()
	f.VG = query.Get("vg")
	if f.Purposes, err = boolean(r, "purposes"); err != nil {
		return f, err
	}
	if f.Brief, err = boolean(r, "brief"); err != nil {
		return f, err
	}
	if !query.Has("guest_uuid") {
		return f, nil
	}
	uuid, isUUID := parse.UUID(query.Get("guest_uuid"))
	if !isUUID {
		return f, badRequest("guest_uuid=%q is not a UUID", query.Get("guest_uuid"))
	}
	f.GuestUUID = uuid
	f.Brief = true
	return f, nil
}
