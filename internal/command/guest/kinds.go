// Package guest implements the commands "guest ..." that need no package of their own.
package guest

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{Name: api.KindGuestAttach, Access: deps.Members, Kind: deps.Direct(guestAttach{d}), Recovery: deps.OnlyMetadata},
		{Name: api.KindGuestDetach, Access: deps.Members, Kind: deps.Direct(guestDetach{d}), Recovery: deps.OnlyMetadata},
	}
}

// PeerRoutes returns the requests that other hosts send about a guest.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{addressRoute(d)}
}
