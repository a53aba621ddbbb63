package qemuimg

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/storage"
)

// continueBitmaps gives a new overlay an empty bitmap for each enabled, consistent one of its backing image, as libvirt
// does for a running guest. key opens the overlay.
func (q Tool) continueBitmaps(ctx context.Context, path string, spec ImageSpec, key []byte) error {
	if !spec.ContinueBitmaps {
		return nil
	}
	bitmaps, err := q.Bitmaps(ctx, spec.Backing)
	overlay := storage.Layer{Image: api.Image{Path: path, Format: storage.Qcow2}}
	if spec.Encrypted {
		overlay.Encryption.Format = storage.LUKS
	}
	for _, b := range bitmaps {
		if err == nil && b.Valid() {
			_, err = q.run(ctx, key, []string{"bitmap", "--add", "-g", fmt.Sprint(b.Granularity), "--", ChainName(overlay, nil), b.Name})
		}
	}
	if err != nil {
		return api.NewError(api.KindInternal, fmt.Sprintf("cannot continue the dirty bitmaps of %s: %v", spec.Backing, err))
	}
	return nil
}
