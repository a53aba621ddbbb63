package kit

import "context"

// Keeper is the part of registry.Registry that discards what hosts keep of a guest, registered or not.
type Keeper interface {
	DiscardSaved(ctx context.Context, uuid string, hosts []string) error
	ResetState(ctx context.Context, uuid string, state, hosts []string) (failed map[string]string, err error)
	Stranded(ctx context.Context, uuid string) (vg string)
	Abandon(ctx context.Context, uuid, vg string) (note string, err error)
}

// Keeper returns that part of the registry.
func (d Deps) Keeper() Keeper { return d.Registry.(Keeper) }
