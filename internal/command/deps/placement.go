package deps

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/libvirt/prereq"
)

// Placement evaluates this host for guests.
func (d Deps) Placement() placement.Local {
	return placement.Local{
		Name: d.Host, Hypervisor: d.Virt, Mark: placement.MarkIn(d.Dirs.State), DefinitionDir: d.Dirs.Definitions,
		Host: prereq.Host{Resolver: d.Resolver, Libvirt: d.Virt, Engine: d.Engine, Definitions: d.Definitions},
	}
}

// PlacementRoutes returns the routes through which other hosts have this one evaluated.
func (d Deps) PlacementRoutes() []api.PeerRoute {
	return []api.PeerRoute{api.NewPeerRoute(placement.Route, func(ctx context.Context, _ string, q placement.Query) ([]placement.Fit, error) {
		return d.Placement().Evaluate(ctx, q.Guests...), nil
	}), api.NewPeerRoute(placement.HardwareRoute, d.Placement().Hardware)}
}
