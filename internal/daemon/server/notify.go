package server

import (
	"context"
	"net/http"

	"virtlvm/internal/api"
)

// Notifier manages the alarms, silences, notification targets and rclone configuration of the cluster.
type Notifier interface {
	Alarms(context.Context) []api.Alarm
	// Knows reports whether a host belonged to the cluster when the lockspaces were last read.
	Knows(host string) bool
	Silences() ([]api.Silence, error)
	Silence(context.Context, api.SilenceRequest) (api.Replication, error)
	Unsilence(context.Context, api.UnsilenceRequest) (api.Replication, error)
	Targets() ([]api.NotifyTarget, error)
	Set(context.Context, api.NotifySetRequest) (api.Replication, error)
	Delete(context.Context, api.NotifyNameRequest) (api.Replication, error)
	Test(context.Context, api.NotifyNameRequest) ([]api.NotifyTest, error)
	Remotes() ([]api.BackupRemote, error)
	SetRemotes(context.Context, api.BackupRemotesRequest) (api.Replication, error)
}

func (s *Server) notifyRoutes() []route {
	n := s.Notifier
	return []route{
		{"GET " + api.RouteAlarms, AccessRead, func(r *http.Request) (any, error) { return n.Alarms(r.Context()), nil }},
		{"GET " + api.RouteSilences, AccessRead, func(*http.Request) (any, error) { return n.Silences() }},
		{"POST " + api.RouteSilence, AccessWrite, posted(n, Notifier.Silence)},
		{"POST " + api.RouteUnsilence, AccessWrite, posted(n, Notifier.Unsilence)},
		{"GET " + api.RouteNotify, AccessWrite, func(*http.Request) (any, error) { return n.Targets() }},
		{"POST " + api.RouteNotifySet, AccessRoot, posted(n, Notifier.Set)},
		{"POST " + api.RouteNotifyDelete, AccessRoot, posted(n, Notifier.Delete)},
		{"POST " + api.RouteNotifyTest, AccessRoot, posted(n, Notifier.Test)},
		{"GET " + api.RouteBackupRemotes, AccessWrite, func(*http.Request) (any, error) { return n.Remotes() }},
		{"POST " + api.RouteBackupRemotesSet, AccessRoot, posted(n, Notifier.SetRemotes)},
	}
}

// posted returns a handler that passes the request's body to a method of n.
func posted[Q, A any](n Notifier, method func(Notifier, context.Context, Q) (A, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var q Q
		if err := decode(r, api.MaxSmallRequest, &q); err != nil {
			return nil, err
		}
		return method(n, r.Context(), q)
	}
}
