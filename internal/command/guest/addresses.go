package guest

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/deps"
)

// routeAddresses is the peer route that answers an api.GuestQuery with the addresses of a guest that runs there.
const routeAddresses = "/v1/peer/guest/addresses"

// Addresses returns the handler of api.RouteGuestAddresses.
func Addresses(d deps.Deps) func(ctx context.Context, guest string) ([]api.GuestAddress, error) {
	return func(ctx context.Context, guest string) (all []api.GuestAddress, _ error) {
		g, err := d.Lookup().Resolve(view.New(ctx), guest)
		switch {
		case err != nil:
		case !g.Running():
			err = g.CheckLocated()
		case g.Host == d.Host:
			all, err = d.Virt.Addresses(ctx, g.UUID)
		default:
			if err = d.Peers.Call(ctx, g.Host, routeAddresses, api.GuestQuery{UUID: g.UUID}, &all); api.Outdated(err) {
				err = nil // an older release, or the guest has just stopped
			}
		}
		return append([]api.GuestAddress{}, all...), err
	}
}

func addressRoute(d deps.Deps) api.PeerRoute {
	return api.NewPeerRoute(routeAddresses, func(ctx context.Context, _ string, q api.GuestQuery) ([]api.GuestAddress, error) {
		return d.Virt.Addresses(ctx, q.UUID)
	})
}
