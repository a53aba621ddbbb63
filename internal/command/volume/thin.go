package volume

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// markThin tags a qcow2 volume as thin, and replaces its tagged size with virtualSize.
func markThin(ctx context.Context, d deps.Deps, work activation.Owner, volume model.Volume, virtualSize int64) error {
	add := append(model.ThinTags(virtualSize), model.TagFormat+storage.Qcow2)
	var obsolete []string
	for _, tag := range volume.Tags {
		if copyplan.IsThinTag(tag) && !slices.Contains(add, tag) {
			obsolete = append(obsolete, tag)
		}
	}
	return d.Engine.Retag(ctx, work, volume, add, obsolete)
}
