package cluster

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
)

// census returns the copies of all guests. A host whose release cannot list its guests counts as silent.
func census(ctx context.Context, d deps.Deps) lookup.Answers {
	all, err := d.Lookup().Everywhere(ctx, lookup.Query{})
	if err != nil {
		all.Silent[d.Host] = err
	}
	for _, host := range all.Answered {
		if host == d.Host || slices.ContainsFunc(all.Copies, func(c lookup.Copy) bool { return c.Host == host }) {
			continue
		}
		if !api.Outdated(lookup.CallCopies.Send(ctx, d.Peers, host, lookup.Query{})) {
			continue
		}
		entries, err := api.CallGuestDirectory.Do(ctx, d.Peers, host, api.None{}) // of release 5282abb
		if err != nil {
			all.Silent[host] = err
		}
		for _, e := range entries {
			c := lookup.Copy{Host: host, Name: e.Name, UUID: e.UUID, Defined: true}
			if e.State != api.GuestShutOff {
				c.State = e.State
			}
			all.Copies = append(all.Copies, c)
		}
	}
	return all
}

// warnSilent names the hosts whose guests a plan knows only from their records.
func warnSilent(ctx context.Context, silent map[string]error) {
	for _, host := range slices.Sorted(maps.Keys(silent)) {
		tolerate.Warn(ctx, "list the guests of "+host, silent[host])
	}
}
