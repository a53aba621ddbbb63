package volume

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// markThin tags a qcow2 volume as thin, and replaces its tagged size.
func markThin(ctx context.Context, d deps.Deps, w activation.Work, v model.Volume, virtual int64) error {
	add := append(model.ThinTags(virtual), model.TagFormat+deps.FormatQcow2)
	return d.Engine.Retag(ctx, w, v, add, slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool {
		return !deps.IsThinTag(tag) || slices.Contains(add, tag)
	}))
}
