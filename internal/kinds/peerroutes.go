package kinds

import "virtlvm/internal/api"

// PeerRoutes lists the requests that commands on other hosts send to this one.
// A peer that predates a route answers it with api.KindNotFound, so handlers do not use that kind.
func PeerRoutes(d Deps) []api.PeerRoute {
	state := &stateReceiver{Deps: d}
	return []api.PeerRoute{
		api.NewPeerRoute(api.RoutePeerPrerequisites, d.checkPrerequisites),
		api.NewPeerRoute(api.RoutePeerState, state.receive),
		api.NewPeerRoute(api.RoutePeerWithdraw, state.withdraw),
		api.NewPeerRoute(api.RoutePeerRedefine, d.Redefine),
	}
}
