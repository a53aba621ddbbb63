package server

import (
	"context"
	"net/http"

	"virtlvm/internal/api"
)

// Overview combines the answers of all hosts. by is the caller, as the cause of a command names it.
type Overview interface {
	Resources(ctx context.Context, guest string, tags ...string) ([]api.GuestResources, error)
	Disk(ctx context.Context, guest, target string) (api.GuestDrive, error)
	SelectVolumes(context.Context, api.VolumeFilter) ([]api.Volume, error)
	Space(context.Context) ([]api.VGSpace, error)
	Capacity(context.Context) []api.HostCapacity
	Load(context.Context) []api.HostLoad
	Networks(context.Context) ([]string, error)
	Backups(ctx context.Context, uuid, dir, by string) []api.BackupDirectory
	Commands(ctx context.Context, limit int, submitted bool) []api.HostCommands
	Command(ctx context.Context, host string, id int64, fresh bool) (api.Command, error)
	Cancel(ctx context.Context, host string, id int64, req api.CancelRequest, by string) (api.Command, error)
}

// maxHostLimit bounds the commands of each host.
const maxHostLimit = 500

func (s *Server) overviewRoutes() []route {
	o := s.Overview
	return []route{
		{"GET " + api.RouteCapacity, AccessRead, func(r *http.Request) (any, error) { return o.Capacity(r.Context()), nil }},
		{"GET " + api.RouteLoad, AccessRead, func(r *http.Request) (any, error) { return o.Load(r.Context()), nil }},
		{"GET " + api.RouteNetworks, AccessRead, func(r *http.Request) (any, error) { return o.Networks(r.Context()) }},
		{"GET " + api.RouteGuestResources, AccessRead, s.resources},
		{"GET " + api.RouteGuestDisk, AccessRead, func(r *http.Request) (any, error) {
			return o.Disk(r.Context(), r.URL.Query().Get("guest"), r.URL.Query().Get("target"))
		}},
		{"GET " + api.RouteSpace, AccessRead, func(r *http.Request) (any, error) { return o.Space(r.Context()) }},
		{"GET " + api.RouteBackups, AccessWrite, func(r *http.Request) (any, error) {
			ctx, cause := submitter(r)
			return o.Backups(ctx, r.URL.Query().Get("uuid"), r.URL.Query().Get("dir"), cause), nil
		}},
		{"GET " + api.RouteClusterCommands, AccessHistory, s.clusterCommands},
	}
}

func (s *Server) clusterCommands(r *http.Request) (any, error) {
	limit, err := number(r, "limit", defaultLimit, maxHostLimit)
	if err != nil {
		return nil, err
	}
	submitted, err := boolean(r, "submitted")
	if err != nil {
		return nil, err
	}
	return s.Overview.Commands(r.Context(), int(limit), submitted), nil
}
