package set

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/running"
)

// callSettings answers an api.GuestQuery with the settings of that host's copy.
var callSettings = api.PeerCall[api.GuestQuery, api.GuestSettings]{Path: "/v1/peer/guest/settings"}

// PeerRoute answers the Settings of another host.
func PeerRoute(d deps.Deps) api.PeerRoute {
	return callSettings.Handle(guestSet{provision.Base{Deps: d}}.shownSettings)
}

// Settings returns the handler of api.RouteGuestSettings.
func Settings(d deps.Deps) func(ctx context.Context, guest string) (api.GuestSettings, error) {
	return guestSet{provision.Base{Deps: d}}.settings
}

func (k guestSet) settings(ctx context.Context, name string) (api.GuestSettings, error) {
	ctx = view.Ensure(ctx)
	guest, err := k.Lookup().Resolve(ctx, name)
	if err != nil {
		return api.GuestSettings{}, err
	}
	settings, err := k.settingsOn(ctx, guest.Host, api.GuestQuery{Name: guest.Name, UUID: guest.UUID})
	if err != nil {
		return api.GuestSettings{}, err
	}

	settings.NoFreeze = guestcheck.NoFreeze(ctx, k.Records(), guest.UUID)
	settings.Protected, err = guestcheck.Protected(ctx, k.Records(), guest.UUID)
	return settings, err
}

func (k guestSet) settingsOn(ctx context.Context, host string, query api.GuestQuery) (api.GuestSettings, error) {
	if host == k.Host || host == "" {
		return k.shownSettings(ctx, "", query)
	}
	return callSettings.Do(ctx, k.Peers, host, query)
}

// shownSettings adds the addresses in the seed to localSettings.
func (k guestSet) shownSettings(ctx context.Context, caller string, query api.GuestQuery) (api.GuestSettings, error) {
	settings, err := k.localSettings(ctx, caller, query)
	if err != nil {
		return api.GuestSettings{}, err
	}
	settings.Addresses, err = k.seedAddresses(view.Ensure(ctx), query)
	tolerate.Warn(ctx, "read the addresses in the cloud-init seed", err)
	return settings, nil
}

// localSettings returns the settings in this host's definition, and what the running guest lacks of them.
func (k guestSet) localSettings(ctx context.Context, _ string, query api.GuestQuery) (api.GuestSettings, error) {
	observed, err := k.Local().Observe(lookup.Query{UUID: query.UUID})
	if err != nil {
		return api.GuestSettings{}, err
	}
	live, listed := observed.ByUUID[query.UUID]
	runs := listed && live.Alive == running.Alive

	xml, err := k.Lookup().Document(query.Name)
	if err != nil && runs { // it is transient
		settings, err := domainedit.Settings(live.XML)
		settings.Agent = agentState(live)
		return settings, err
	}
	if err != nil {
		return api.GuestSettings{}, err
	}
	settings, err := domainedit.Settings(xml)
	if err != nil || !runs {
		return settings, err
	}
	settings.Agent = agentState(live)
	settings.Pending, settings.PendingKinds, err = domainedit.Pending(live.XML, xml)
	if err != nil {
		return settings, err
	}
	liveOnly, err := domainedit.LiveOnlyDiskLimits(live.XML, xml)
	if err != nil {
		return settings, err
	}
	settings.OtherLimits = append(settings.OtherLimits, liveOnly...)
	err = k.addOnline(ctx, &settings, query.UUID, live.XML)
	return settings, err
}

func agentState(live running.Guest) string {
	switch {
	case live.State != guestdisk.StateRunning:
		return ""
	case domain.HasAgent(live.XML):
		return api.AgentConnected
	}
	return api.AgentDisconnected
}
