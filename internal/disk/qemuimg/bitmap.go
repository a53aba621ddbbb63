package qemuimg

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/storage"
)

// RemoveBitmap implements deps.Images.
func (q Tool) RemoveBitmap(ctx context.Context, image storage.Layer, bitmap string, key []byte) error {
	if _, err := q.run(ctx, key, []string{"bitmap", "--remove", "--", ChainName(image, nil), bitmap}); err != nil {
		return api.Errorf(api.KindInternal, "cannot remove the dirty bitmap %s from %s: %v", bitmap, image.Path, err)
	}
	return nil
}
