package overview

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/ha"
)

// Capacity answers api.RouteCapacity.
func (c *Cluster) Capacity(ctx context.Context) []api.HostCapacity {
	ctx = view.Ensure(ctx)
	loads, missing := c.HostLoads(ctx)
	forecast := ha.Foresee(ctx, c.Registry, c.Survey)
	all := []api.HostCapacity{}
	for _, l := range loads {
		h := api.HostCapacity{Host: l.Host, Memory: l.Total, Free: l.Free + l.FreeHuge, Assigned: l.Assigned(), Guests: len(l.Guests)}
		h.Takeover, h.Shortfalls = forecast.Takeover(l.Host)
		h.Obstacles = forecast.Obstacles[l.Host]
		for _, fate := range forecast.Fates[l.Host] {
			h.Forecast = append(h.Forecast, fate.GuestForecast)
		}
		all = append(all, h)
	}
	for host, err := range missing {
		all = append(all, api.HostCapacity{Host: host, Takeover: api.Unknown, Problem: problem(err)})
	}
	slices.SortFunc(all, func(a, b api.HostCapacity) int { return cmp.Compare(a.Host, b.Host) })
	return all
}
