package lookup

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// callClearCrashAlarm takes the UUID of a guest.
var callClearCrashAlarm = api.PeerCall[string, api.None]{Path: "/v1/peer/guest/settle"}

// ClearCrashAlarms tells hosts that a guest is meant to be stopped, which ends the alarm about its crash. A host that misses this
// keeps its alarm.
func (l Lookup) ClearCrashAlarms(ctx context.Context, uuid string, names []string) {
	_, missing := hosts.Ask(ctx, hosts.Group{Self: l.Name, Names: names}, l.Peers, callClearCrashAlarm, l.clearCrashAlarm, uuid)
	missing.Log(ctx, "end the alarm about a crash")
}

func (l Lookup) clearCrashAlarm(_ context.Context, _, uuid string) (api.None, error) {
	now, err := l.Guests.Observe()
	if err != nil || now.Liveness(uuid, "") != running.Gone {
		return api.None{}, err
	}
	return api.None{}, l.Runs.RecordEnd(uuid)
}

// CrashAlarmRoute answers Settle.
func (l Lookup) CrashAlarmRoute() api.PeerRoute { return callClearCrashAlarm.Handle(l.clearCrashAlarm) }
