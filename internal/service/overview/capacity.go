package overview

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command/shared/locate"
)

// Capacity answers api.RouteCapacity.
func (c *Cluster) Capacity(ctx context.Context) []api.HostCapacity {
	ctx = view.Ensure(ctx)
	loads, missing := locate.Loads(ctx, c.Deps)
	warnings, shortfalls := ha.Takeover(ctx, c.Registry, func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey {
		return c.Deps.Placement().Survey(ctx, c.Deps.Peers, hosts, guests...)
	})
	all := []api.HostCapacity{}
	for _, l := range loads {
		h := api.HostCapacity{Host: l.Host, Memory: l.Total, Free: l.Free + l.FreeHuge, Assigned: l.Assigned(), Guests: len(l.Guests), Takeover: api.TakeoverUnneeded}
		if stranded, protects := shortfalls[l.Host]; len(stranded) > 0 {
			for _, s := range stranded {
				h.Shortfalls = append(h.Shortfalls, s.String())
			}
			h.Takeover, h.Shortfalls = api.TakeoverIncomplete, append(h.Shortfalls, warnings...)
		} else if protects {
			h.Takeover = api.TakeoverPossible
		}
		all = append(all, h)
	}
	for host, err := range missing {
		all = append(all, api.HostCapacity{Host: host, Takeover: api.Unknown, Problem: problem(err)})
	}
	slices.SortFunc(all, func(a, b api.HostCapacity) int { return cmp.Compare(a.Host, b.Host) })
	return all
}
