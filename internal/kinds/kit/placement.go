package kit

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/placement"
	"virtlvm/internal/prereq"
)

// Registry gives access to the guests that are registered with the cluster.
type Registry interface {
	// AllowedHosts returns the hosts that may run a guest; nil means any.
	AllowedHosts(ctx context.Context, uuid string) ([]string, error)
	// Refresh brings this host's definition of a guest up to date.
	Refresh(ctx context.Context, uuid string) error
	// SetStopped cancels a pending automatic restart. It does nothing for an unregistered guest.
	SetStopped(ctx context.Context, w activation.Work, uuid string) error
}

// AllowedHosts is Registry.AllowedHosts, or nil without a registry.
func (d Deps) AllowedHosts(ctx context.Context, uuid string) ([]string, error) {
	if d.Registry == nil {
		return nil, nil
	}
	return d.Registry.AllowedHosts(ctx, uuid)
}

// Registered reports whether a guest's definition and state are kept on the shared storage. It is false unless the
// registry has a method of this name.
func (d Deps) Registered(ctx context.Context, uuid string) (bool, error) {
	if r, ok := d.Registry.(interface {
		Registered(ctx context.Context, uuid string) (bool, error)
	}); ok {
		return r.Registered(ctx, uuid)
	}
	return false, nil
}

// Placement evaluates this host for guests.
func (d Deps) Placement() placement.Local {
	return placement.Local{
		Name: d.Host, Mark: placement.MarkIn(d.Dirs.State), DefinitionDir: d.Dirs.Definitions,
		Host: prereq.Host{Resolver: d.Resolver, Libvirt: d.Virt, Engine: d.Engine, Definitions: d.Definitions},
	}
}

// PlacementRoutes returns the route through which other hosts have this one evaluated.
func (d Deps) PlacementRoutes() []api.PeerRoute {
	return []api.PeerRoute{api.NewPeerRoute(placement.Route, func(ctx context.Context, _ string, q placement.Query) ([]placement.Fit, error) {
		return d.Placement().Evaluate(inventory.Reusing(ctx), q.Guests...), nil
	})}
}
