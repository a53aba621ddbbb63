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
	return func(ctx context.Context, guest string) ([]api.GuestAddress, error) {
		all, err := addressesOf(ctx, d, guest)
		return append([]api.GuestAddress{}, all...), err
	}
}

func addressesOf(ctx context.Context, d deps.Deps, name string) ([]api.GuestAddress, error) {
	guest, err := d.Lookup().Resolve(view.Ensure(ctx), name)
	if err != nil {
		return nil, err
	}
	if !guest.Running() {
		return nil, guest.CheckLocated()
	}
	if guest.Host == d.Host {
		return d.Virt.Addresses(ctx, guest.UUID)
	}
	return callAddresses.Do(ctx, d.Peers, guest.Host, api.GuestQuery{UUID: guest.UUID})
}

func addressRoute(d deps.Deps) api.PeerRoute {
	return callAddresses.Handle(func(ctx context.Context, _ string, q api.GuestQuery) ([]api.GuestAddress, error) {
		return d.Virt.Addresses(ctx, q.UUID)
	})
}
