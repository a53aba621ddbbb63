package definition

import (
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/peer/hosts"
)

// spread does step 4 of Edit. It warns about the hosts that it has not reached.
func (e Editor) spread(ctx context.Context, g Guest, made request, to reach) error {
	if to == thisHost {
		return nil
	}
	if _, registered := e.Registry.Lookup(g.UUID); registered {
		if err := e.Registry.Publish(ctx, g.UUID, made.replacesAll()); err != nil {
			return err
		}
		return e.awaitHosts(ctx, g)
	}
	if to == recordOnly {
		return nil
	}

	others := hosts.Others(ctx, e.Lookup.Cluster, e.Lookup.Name)
	missing := hosts.Tell(ctx, others, func(ctx context.Context, host string) error {
		return callEdit.Send(ctx, e.Lookup.Peers, host, made.about(g))
	})
	reasons := missing.ByHost()
	for _, host := range slices.Sorted(maps.Keys(reasons)) {
		api.Warn(ctx, api.WarnNotUpdated, host, "%s was not updated (%v): if guest %s is defined there, run %s before you start it there",
			host, reasons[host], g.Name, e.remedy(g, made))
	}
	return ctx.Err()
}

// remedy returns the command that brings a change to a host which has missed it.
func (e Editor) remedy(g Guest, missed request) api.Remedy {
	switch {
	case missed.Edit != nil:
		return api.Advise("virtlvm guest set %s OPTIONS", g.Name)
	case missed.setsDrives(), missed.SameTop, missed.KeepState != "":
		return api.Advise("virtlvm guest resolve %s --keep %s", g.Name, e.Lookup.Name)
	}
	return api.Advise("virtlvm snapshot repair %s", g.Name)
}

// awaitHosts has all hosts install the stored definition of a registered guest.
func (e Editor) awaitHosts(ctx context.Context, g Guest) error {
	all, err := e.Lookup.Everywhere(ctx, lookup.Query{UUID: g.UUID, Refresh: true})
	if err != nil {
		return err
	}
	for _, host := range all.Down {
		all.Silent[host] = hosts.ErrDown
	}
	for _, host := range all.Differing(e.Lookup.Name) {
		all.Silent[host] = errors.New("see 'virtlvm status' there")
	}
	api.WarnMissed(ctx, all.Silent, "it takes the definition from the guest's record before the guest starts there")
	return nil
}

// delegate has the host that runs a guest make a change and store it, in turn with that host's own edits. It reports whether
// that has succeeded. Otherwise this host changes its own copy, which the other one fetches.
func (e Editor) delegate(ctx context.Context, g Guest, change Change) bool {
	runner := e.otherRunner(g)
	if change.delegable == nil || runner == "" {
		return false
	}
	if err := callEdit.Send(ctx, e.Lookup.Peers, runner, change.delegable.about(g)); err != nil {
		tolerate.Log(ctx, "change a definition on the host of its guest", err)
		return false
	}
	_, err := e.Lookup.Ask(ctx, runner, lookup.Query{UUID: g.UUID, Refresh: true})
	tolerate.Log(ctx, "have the host of a guest store its definition", err) // it also does so by itself
	return true
}

// HandOver makes the copy of an unregistered guest on another host the current one, as if the guest had just run there.
func (e Editor) HandOver(ctx context.Context, g Guest, host string) error {
	return callEdit.Send(ctx, e.Lookup.Peers, host, request{Claim: true}.about(g))
}
