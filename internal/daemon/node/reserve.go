package node

import (
	"context"

	"virtlvm/internal/api"
)

// reserveForCommand is command.Options.Reserve. Only what takes guests off a host may use the reserve.
func (n *Node) reserveForCommand(ctx context.Context, kind string) {
	switch kind {
	case api.KindGuestStop, api.KindGuestMigrate, api.KindHostDrain, api.KindHostEvacuate, api.KindClusterShutdown:
		n.Reserve.Open(ctx)
	}
}

// reserveForMigrations opens the reserve when another host asks for a guest, as after 'virsh migrate'.
func (n *Node) reserveForMigrations(routes []api.PeerRoute) []api.PeerRoute {
	for i, route := range routes {
		if route.Path != api.CallLend.Path {
			continue
		}
		routes[i].Handle = func(ctx context.Context, peer string, decode func(any) error) (any, error) {
			n.Reserve.Open(ctx)
			return route.Handle(ctx, peer, decode)
		}
	}
	return routes
}
