package overview

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/summary"
)

// Alarms answers api.RouteAlarms.
func (c *Cluster) Alarms(ctx context.Context) []api.Alarm {
	hosts, err := c.Hosts(ctx)
	all, reachable := summary.OfHosts(hosts), []string{c.Deps.Host}
	if err != nil {
		all = append(all, summary.Undetermined("the state of the hosts", err))
	}
	for _, h := range hosts {
		if h.Daemon != nil && h.Name != c.Deps.Host {
			reachable = append(reachable, h.Name)
		}
	}
	for _, r := range askAll(ctx, c.Deps, reachable, routeAlarms, c.localAlarms, struct{}{}) {
		if all = append(all, r.answer...); r.err != nil {
			all = append(all, summary.Undetermined("the status of "+r.host, r.err))
		}
	}
	cluster, err := c.Guests(ctx)
	if err != nil {
		all = append(all, summary.Undetermined("the state of the guests", err))
	}
	return summary.Merge(append(all, summary.OfGuests(cluster.Guests, all)...))
}

func (c *Cluster) localAlarms(ctx context.Context, _ string, _ struct{}) ([]api.Alarm, error) {
	return append([]api.Alarm{}, c.Status(ctx).Alarms...), nil
}
