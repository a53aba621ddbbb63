package deps

import (
	"context"

	"virtlvm/internal/base/view"
	"virtlvm/internal/san/lease"
)

// CurrentHosts is Engine.Hosts, but includes the VGs that have appeared since the last periodic survey.
func (d Deps) CurrentHosts(ctx context.Context) (map[string]map[string]lease.Host, error) {
	ctx = view.Ensure(ctx) // Survey reports no error, so it must use this listing
	if _, err := d.Engine.Groups(ctx); err != nil {
		return nil, err
	}
	d.Lockspaces.Survey(ctx)
	return d.Engine.Hosts(ctx)
}

// HostsIncluding is Engine.Hosts for a caller that asks who has joined some VGs. It repeats the survey only if that has missed
// one of them, which would seem to have no hosts. It ignores an empty name.
func (d Deps) HostsIncluding(ctx context.Context, vgs ...string) (map[string]map[string]lease.Host, error) {
	hosts, err := d.Engine.Hosts(ctx)
	for _, vg := range vgs {
		_, listed := hosts[d.Host][vg]
		if vg != "" && !listed {
			return d.CurrentHosts(ctx)
		}
	}
	return hosts, err
}
