package locate

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/peer/hosts"
)

// stopQuery has a period instead of a time, because the clocks of the hosts may differ.
type stopQuery struct {
	Guest  string        `json:"guest"` // name
	Within time.Duration `json:"within"`
}

var callStopped = api.PeerCall[stopQuery, bool]{Path: "/v1/peer/guest/stopped"}

// StoppedDuring reports whether an administrator has asked any host to stop a guest since this host has accepted a command, which
// must then not start it. A host that does not answer counts as not asked.
func (k Locator) StoppedDuring(ctx context.Context, c command.Command, guest string) bool {
	const answerTime = 5 * time.Second
	group := hosts.All(ctx, k.Engine, k.Host)
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()

	query := stopQuery{Guest: guest, Within: k.Now().Sub(c.Created)}
	stopped, missing := hosts.Ask(ctx, group, k.Peers, callStopped, k.hasAcceptedStop, query)
	missing.Log(ctx, "ask whether a guest was stopped")
	return slices.Contains(stopped.Values(), true)
}

// hasAcceptedStop searches this host's journal. It ignores the stops that are part of a restart, and those that were cancelled.
func (k Locator) hasAcceptedStop(ctx context.Context, _ string, query stopQuery) (bool, error) {
	m := k.Commands()
	if m == nil {
		return false, nil
	}
	stops, err := m.AcceptedAfter(ctx, api.KindGuestStop, k.Now().Add(-query.Within))
	return slices.ContainsFunc(stops, func(c command.Command) bool {
		var plan struct {
			Guest  string `json:"guest"`
			Reboot bool   `json:"reboot"`
		}
		if json.Unmarshal(c.Plan, &plan) != nil {
			return false
		}
		return plan.Guest == query.Guest && !plan.Reboot && c.Cancelled == ""
	}), err
}
