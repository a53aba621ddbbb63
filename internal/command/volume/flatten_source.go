package volume

import (
	"context"
	"errors"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/foreign"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// checkSource refuses a volume that is being imported, unless its source is available and unchanged.
func (k volumeFlatten) checkSource(ctx context.Context, volume model.Volume) error {
	err := foreign.Check(ctx, k.Files, volume)
	if errors.Is(err, foreign.ErrChanged) {
		return foreign.Advised(err)
	}
	return err
}

// confirmSource is checkSource after a copy. If that may have read changed data, it marks the volume, because a source that
// is put back would look unchanged.
func (k volumeFlatten) confirmSource(ctx context.Context, work activation.Owner, plan flattenPlan, volume model.Volume) error {
	err := k.checkSource(ctx, volume)
	if errors.Is(err, foreign.ErrChanged) && plan.copies() {
		marking := k.Engine.Retag(ctx, work, volume, []string{model.TagSourceChanged}, nil)
		tolerate.Warn(ctx, "record that the source of "+volume.Name()+" has changed", marking)
	}
	return err
}

// sourceData returns an upper bound for the data in a source of an import.
func (k volumeFlatten) sourceData(ctx context.Context, content storage.Volume, layer storage.Layer) (int64, error) {
	file, err := k.Files.StatResolved(ctx, layer.Path)
	if err != nil {
		return 0, err
	}
	file.Untrusted = true
	image := imagefile.Image{File: file, Format: layer.Format}
	return image.DataSize(ctx, k.Files, storage.ClusterSize(content.Image.Header.Options))
}
