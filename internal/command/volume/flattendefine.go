package volume

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/definition"
)

// redefine removes the backing chain from each definition that has the volume as a disk. The note names the hosts that
// were not updated.
func (k volumeFlatten) redefine(ctx context.Context, v model.Volume) (note string, err error) {
	var done []string
	for _, u := range k.Engine.Describe(ctx, v, "").Uses {
		if u.Part != api.PartDisk || u.UUID == "" || slices.Contains(done, u.UUID+u.Target) {
			continue
		}
		done = append(done, u.UUID+u.Target)
		if err := k.Registry.Refresh(ctx, u.UUID); err != nil {
			return "", err
		}
		report, err := k.Updater().Apply(ctx, definition.Change{Guest: u.Guest, UUID: u.UUID, Disks: map[string][]api.Image{u.Target: {u.Image}}, SameTop: true})
		if err != nil {
			return "", err
		}
		note += report.Note()
	}
	return note, nil
}
