package kinds

import "virtlvm/internal/api"

// PeerRoutes lists the requests that commands on other hosts send to this one.
// A peer that predates a route answers it with api.KindNotFound, so handlers do not use that kind.
func PeerRoutes(d Deps) []api.PeerRoute {
	return append(guestRoutes(d), moveRoutes(d)...)
}
