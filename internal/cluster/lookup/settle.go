package lookup

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/running"
)

// callSettle takes the UUID of a guest.
var callSettle = api.PeerCall[string, api.None]{Path: "/v1/peer/guest/settle", Feature: api.FeatureAlarmCauses}

// Settle tells hosts that a guest is meant to be stopped, which ends the alarm about its crash. A host that misses this
// keeps its alarm.
func (l Lookup) Settle(ctx context.Context, uuid string, hosts []string) {
	env.Map(hosts, func(host string) error {
		if host == l.Name {
			return l.settle(uuid)
		}
		return callSettle.Send(ctx, l.Peers, host, uuid)
	})
}

func (l Lookup) settle(uuid string) error {
	now, err := l.Guests.Observe()
	if err != nil || now.Liveness(uuid, "") != running.Gone {
		return err
	}
	return l.Runs.Settle(uuid)
}

// SettleRoute answers Settle.
func (l Lookup) SettleRoute() api.PeerRoute {
	return callSettle.Handle(func(_ context.Context, _, uuid string) (api.None, error) { return api.None{}, l.settle(uuid) })
}
