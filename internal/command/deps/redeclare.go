package deps

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/definition"
)

// Redeclare sets the backing chain in each definition that has a volume as a disk. The note names the hosts that were
// not updated. stale is set if a guest could start on one of them with its former chain.
func (d Deps) Redeclare(ctx context.Context, v model.Volume, backing []api.Image) (note string, stale bool, _ error) {
	var done []string
	for _, u := range d.Engine.Describe(ctx, v, "").Uses {
		if u.Part != api.PartDisk || u.UUID == "" || slices.Contains(done, u.UUID+u.Target) {
			continue
		}
		done = append(done, u.UUID+u.Target)
		if err := d.Registry.Refresh(ctx, u.UUID); err != nil {
			return "", false, err
		}
		chains := map[string][]api.Image{u.Target: append([]api.Image{u.Image}, backing...)}
		report, err := d.Updater().Apply(ctx, definition.Change{Guest: u.Guest, UUID: u.UUID, Disks: chains, SameTop: true})
		if err != nil {
			return "", false, err
		}
		note, stale = note+report.Note(), stale || len(report.Missed) > 0 && !d.Registered(u.UUID)
	}
	return note, stale, nil
}
