package deps

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/definition"
)

// Redeclare sets the backing chain in each definition that has a volume as a disk. stale is set if a guest could start
// with its former chain on a host that was not updated.
func (d Deps) Redeclare(ctx context.Context, v model.Volume, backing []api.Image) (stale bool, _ error) {
	return d.redeclare(ctx, v, backing, d.Registry.Refresh)
}

// LockAndRedeclare is Redeclare for a command that holds only the volume. It also locks the records of the stopped guests, until the
// command with the key releases its holds.
func (d Deps) LockAndRedeclare(ctx context.Context, key string, v model.Volume, backing []api.Image) (stale bool, _ error) {
	return d.redeclare(ctx, v, backing, func(ctx context.Context, uuid string) error { return d.lockIfStopped(ctx, key, uuid) })
}

// redeclare calls prepare before it edits the definition of a guest.
func (d Deps) redeclare(
	ctx context.Context, v model.Volume, backing []api.Image, prepare func(ctx context.Context, uuid string) error,
) (stale bool, _ error) {
	var done []string
	for _, u := range d.Engine.Describe(ctx, v, "").Uses {
		if u.Part != api.PartDisk || u.UUID == "" || slices.Contains(done, u.UUID+u.Target) {
			continue
		}
		done = append(done, u.UUID+u.Target)
		if err := prepare(ctx, u.UUID); err != nil {
			return false, err
		}
		chains := map[string][]api.Image{u.Target: append([]api.Image{u.Image}, backing...)}
		watching := api.WithWarnings(ctx, func(w api.Warning) {
			stale = stale || !d.Registered(u.UUID)
			api.Warn(ctx, w.Code, w.Host, "%s", w.Message)
		})
		err := d.Updater().Apply(watching, definition.Change{Guest: u.Guest, UUID: u.UUID, Disks: chains, SameTop: true})
		if err != nil {
			return false, err
		}
	}
	return stale, nil
}
