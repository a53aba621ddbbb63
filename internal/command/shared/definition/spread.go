package definition

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/engine/env"
)

var errDown = errors.New("the host is down")

// Spread makes a change on the other hosts, after the caller has made it on this one. It warns about those that
// it has not reached.
func (u Updater) Spread(ctx context.Context, c Change) error {
	if _, registered := u.Lookup.Registry.Lookup(c.UUID); registered {
		return u.Publish(ctx, c.UUID, c.Definition != "" && len(c.OnlyWith) == 0)
	}
	remedy := fmt.Sprintf("virtlvm guest resolve %s --keep %s", c.Guest, u.Lookup.Name)
	if c.Edit != nil {
		remedy = "virtlvm guest set " + c.Guest + " OPTIONS"
	} else if c.call() != callDefinition && c.KeepState == "" {
		remedy = "virtlvm snapshot repair " + c.Guest
	}
	missed := u.Each(ctx, func(host string) error { return u.Send(ctx, host, c) })
	api.WarnMissed(ctx, missed, fmt.Sprintf("if guest %s is defined there, run '%s' before you start it there", c.Guest, remedy))
	return ctx.Err()
}

// Send makes a change on one other host.
func (u Updater) Send(ctx context.Context, host string, c Change) error {
	return c.call().Send(ctx, u.Lookup.Peers, host, c)
}

// Each calls update for all other live hosts in parallel. It returns the errors, and one for each host that is down.
func (u Updater) Each(ctx context.Context, update func(host string) error) map[string]error {
	live, down, err := u.Lookup.Cluster.Membership(ctx)
	missed := map[string]error{}
	if err != nil {
		missed[lookup.UnknownHost] = err
	}
	for _, host := range down {
		missed[host] = errDown
	}
	live = slices.DeleteFunc(live, func(host string) bool { return host == u.Lookup.Name })
	for i, err := range env.Map(live, update) {
		if err != nil {
			missed[live[i]] = err
		}
	}
	return missed
}

// Publish stores this host's definition of a registered guest in the record, and waits for the other hosts to install
// it. withState also replaces the NVRAM and TPM state.
func (u Updater) Publish(ctx context.Context, uuid string, withState bool) error {
	if err := u.Registry.Publish(ctx, uuid, withState); err != nil {
		return err
	}
	all, err := u.Lookup.Everywhere(ctx, lookup.Query{UUID: uuid, Refresh: true})
	if err != nil {
		return err
	}
	for _, host := range all.Down {
		all.Silent[host] = errDown
	}
	for _, host := range all.Differing(u.Lookup.Name) {
		all.Silent[host] = errors.New("see 'virtlvm status' there")
	}
	api.WarnMissed(ctx, all.Silent, "it takes the definition from the guest's record before the guest starts there")
	return nil
}
