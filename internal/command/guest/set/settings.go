package set

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/running"
)

// callSettings answers an api.GuestQuery with the settings of that host's copy.
var callSettings = api.PeerCall[api.GuestQuery, api.GuestSettings]{Path: "/v1/peer/guest/settings", Feature: api.FeatureSettings}

// PeerRoute answers the Settings of another host.
func PeerRoute(d deps.Deps) api.PeerRoute {
	return callSettings.Handle(guestSet{provision.Base{Deps: d}}.localSettings)
}

// Settings returns the handler of api.RouteGuestSettings.
func Settings(d deps.Deps) func(ctx context.Context, guest string) (api.GuestSettings, error) {
	return func(ctx context.Context, guest string) (s api.GuestSettings, _ error) {
		ctx = view.Ensure(ctx)
		g, err := d.Lookup().Resolve(ctx, guest)
		switch q := (api.GuestQuery{Name: g.Name, UUID: g.UUID}); {
		case err != nil:
		case g.Host == d.Host || g.Host == "":
			s, err = guestSet{provision.Base{Deps: d}}.localSettings(ctx, "", q)
		default:
			s, err = callSettings.Do(ctx, d.Peers, g.Host, q)
		}
		if err == nil {
			s.NoFreeze = deps.NoFreeze(ctx, d, g.UUID)
			s.Protected, err = d.Protected(ctx, g.UUID)
		}
		return s, err
	}
}

func (k guestSet) localSettings(_ context.Context, _ string, q api.GuestQuery) (s api.GuestSettings, _ error) {
	snap, err := k.Guests.Observe()
	if err != nil {
		return s, err
	}
	g, listed := snap.ByUUID[q.UUID]
	runs := listed && g.Alive == running.Alive
	doc, err := k.Lookup().Document(q.Name)
	if err != nil && runs { // it is transient
		return derive.Settings(g.XML)
	}
	if err == nil {
		s, err = derive.Settings(doc)
	}
	if err == nil && runs {
		s.Pending, err = derive.Differences(g.XML, doc)
	}
	return s, err
}
