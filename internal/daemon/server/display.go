package server

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
)

// displayRoutes only show what they read, so they list the volumes without the lock of a VG. That is faster, keeps no thin
// volume from growing, and works while another host keeps the lock. The query for free space is not among them, because
// it also renews the figures of the alarms.
var displayRoutes = []string{
	api.RouteVolumes, api.RouteVolume, api.RouteGuests, api.RouteGuestDirectory, api.RouteClusterGuests, api.RouteGuestSettings,
	api.RouteGuestAddresses, api.RouteGuestResources, api.RouteSnapshots, api.RouteBackups, api.RouteBackupStatus,
	api.RouteBackupPolicies, api.RouteCapacity, api.RouteHA, api.RouteLock, api.RouteLocks, api.RouteAccess, api.RouteGrants,
}

const (
	// displayLife is how long after its first request a display takes further ones.
	displayLife = 5 * time.Second
	// maxDisplays bounds the memory that the views can take. Beyond it, requests share nothing.
	maxDisplays = 16
)

// displays keeps the views of the requests that have api.HeaderDisplay.
type displays struct {
	mu   sync.Mutex
	open map[displayKey]display
}

type displayKey struct {
	uid   uint32
	token string
}

type display struct {
	view  *view.View
	began time.Time
}

// attach gives a request for a display its view.
func (d *displays) attach(r *http.Request) *http.Request {
	if r.Method != http.MethodGet || !slices.Contains(displayRoutes, r.URL.Path) {
		return r
	}
	key := displayKey{callerOf(r.Context()).uid, r.Header.Get(api.HeaderDisplay)}
	return r.WithContext(view.With(r.Context(), d.viewOf(key)))
}

func (d *displays) viewOf(key displayKey) *view.View {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.open, func(_ displayKey, old display) bool { return time.Since(old.began) >= displayLife })
	if known, found := d.open[key]; found {
		return known.view
	}
	v := &view.View{Display: true}
	if key.token == "" || len(d.open) >= maxDisplays {
		return v
	}
	if d.open == nil {
		d.open = map[displayKey]display{}
	}
	d.open[key] = display{v, time.Now()}
	return v
}
