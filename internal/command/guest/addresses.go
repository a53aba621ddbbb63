package guest

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/deps"
)

// callAddresses answers an api.GuestQuery with the addresses of a guest that runs there.
var callAddresses = api.PeerCall[api.GuestQuery, []api.GuestAddress]{Path: "/v1/peer/guest/addresses"}

// Addresses returns the handler of api.RouteGuestAddresses.
func Addresses(d deps.Deps) func(ctx context.Context, guest string) ([]api.GuestAddress, error) {
	return func(ctx context.Context, guest string) (all []api.GuestAddress, _ error) {
		g, err := d.Lookup().Resolve(view.Ensure(ctx), guest)
		switch {
		case err != nil:
		case !g.Running():
			err = g.CheckLocated()
		case g.Host == d.Host:
			all, err = d.Virt.Addresses(ctx, g.UUID)
		default:
			all, err = callAddresses.Do(ctx, d.Peers, g.Host, api.GuestQuery{UUID: g.UUID})
		}
		return append([]api.GuestAddress{}, all...), err
	}
}

func addressRoute(d deps.Deps) api.PeerRoute {
	return callAddresses.Handle(func(ctx context.Context, _ string, q api.GuestQuery) ([]api.GuestAddress, error) {
		return d.Virt.Addresses(ctx, q.UUID)
	})
}
