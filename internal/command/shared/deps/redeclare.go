package deps

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
)

// Redeclare sets the backing chain in each definition that has a volume as a disk, for the command with a key or for
// definition.NoCommand. stale is set if a guest could start with its former chain on a host that was not updated.
func (d Deps) Redeclare(ctx context.Context, key string, v model.Volume, backing []api.Image) (stale bool, _ error) {
	var done []string
	for _, u := range d.Engine.Describe(ctx, v, "").Uses {
		if u.Part != api.PartDisk || u.UUID == "" || slices.Contains(done, u.UUID+u.Target) {
			continue
		}
		done = append(done, u.UUID+u.Target)
		change := definition.Backing(u.Target, append([]api.Image{u.Image}, backing...))
		watching := api.WithWarnings(ctx, func(w api.Warning) {
			stale = stale || !d.Registered(u.UUID)
			api.Warn(ctx, w.Code, w.Host, "%s", w.Message)
		})
		if err := d.Editor().Edit(watching, key, definition.Guest{Name: u.Guest, UUID: u.UUID}, change); err != nil {
			return false, err
		}
	}
	return stale, nil
}
