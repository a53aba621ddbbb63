// Package guest implements the commands that attach and detach disks and migrate guests.
package guest

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// Kinds returns the command types of this package by name.
func Kinds(d deps.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindGuestMigrate: deps.Typed(Migration{d}),
		api.KindGuestAttach:  deps.Typed(guestAttach{d}),
		api.KindGuestDetach:  deps.Typed(guestDetach{d}),
	}
}

// PeerRoutes returns the requests that the destination of a migration answers.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	state := &stateReceiver{Deps: d}
	return []api.PeerRoute{
		api.NewPeerRoute(api.RoutePeerPrerequisites, Migration{d}.checkPrerequisites),
		api.NewPeerRoute(api.RoutePeerState, state.receive),
		api.NewPeerRoute(api.RoutePeerWithdraw, state.withdraw),
		api.NewPeerRoute(routeTransport, Migration{d}.answerTransport),
		api.NewPeerRoute(routeTimes, Migration{d}.answerTimes),
		addressRoute(d),
	}
}
