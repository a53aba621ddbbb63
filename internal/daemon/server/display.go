package server

import (
	"net/http"
	"slices"
	"strconv"

	"virtlvm/internal/api"
	"virtlvm/internal/base/operation"
	"virtlvm/internal/base/view"
)

// displayRoutes only show what they read, so they never wait for the lock of a VG, which another host may keep. The query for
// free space is not among them, because it also renews the figures of the alarms.
var displayRoutes = []string{
	api.RouteVolumes, api.RouteVolume, api.RouteGuests, api.RouteGuestDirectory, api.RouteClusterGuests, api.RouteGuestSettings,
	api.RouteGuestAddresses, api.RouteGuestResources, api.RouteSnapshots, api.RouteBackups, api.RouteBackupStatus,
	api.RouteBackupSpace,
	api.RouteBackupPolicies, api.RouteCapacity, api.RouteHA, api.RouteLock, api.RouteLocks, api.RouteAccess, api.RouteGrants,
	api.RouteClusterSettings, api.RouteClusterGuest,
}

// maxToken bounds the token of a batch, which is passed to other hosts, in bytes.
const maxToken = 128

// displays keeps the views of the requests that have api.HeaderDisplay.
type displays struct{ queries, plans view.Pool }

// attach gives a request for a display, or for a preview in a batch, its view.
func (d *displays) attach(r *http.Request) *http.Request {
	caller := strconv.FormatUint(uint64(callerOf(r.Context()).uid), 10)
	token := r.Header.Get(api.HeaderDisplay)
	if r.Method == http.MethodGet || r.URL.Path == api.RouteCommandPlan {
		r = r.WithContext(operation.With(r.Context(), operationOf(caller, token)))
	}
	switch {
	case r.Method == http.MethodGet && slices.Contains(displayRoutes, r.URL.Path):
		return r.WithContext(view.With(r.Context(), d.queries.Share(caller, token, &view.View{Display: true})))
	case r.URL.Path == api.RouteCommandPlan && len(token) <= maxToken:
		return r.WithContext(d.plans.JoinBatch(r.Context(), caller, token))
	}
	return r
}

// operationOf returns the operation of a query or preview. A caller's requests with the same token wait only once for a silent host.
func operationOf(caller, token string) operation.ID {
	if token == "" || len(token) > maxToken {
		return operation.New()
	}
	return operation.ID(caller + " " + token)
}
