package qemuimg

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/storage"
)

// continueBitmaps gives a new overlay an empty bitmap for each enabled, consistent one of its backing image, as libvirt
// does for a running guest. key opens the overlay.
func (q Tool) continueBitmaps(ctx context.Context, path string, spec ImageSpec, key []byte) error {
	if !spec.ContinueBitmaps {
		return nil
	}
	var info struct {
		Specific struct {
			Data struct {
				Bitmaps []struct {
					Name        string
					Granularity int64
					Flags       []string
				}
			}
		} `json:"format-specific"`
	}
	res, err := q.run(ctx, nil, []string{"info", "--output=json", "-f", storage.Qcow2, spec.Backing})
	if err == nil {
		err = json.Unmarshal(res.Stdout, &info)
	}
	overlay := storage.Layer{Image: api.Image{Path: path, Format: storage.Qcow2}}
	if spec.Encrypted {
		overlay.Encryption.Format = storage.LUKS
	}
	for _, b := range info.Specific.Data.Bitmaps {
		if err == nil && slices.Equal(b.Flags, []string{"auto"}) {
			_, err = q.run(ctx, key, []string{"bitmap", "--add", "-g", fmt.Sprint(b.Granularity), "--", ChainName(overlay, nil), b.Name})
		}
	}
	if err != nil {
		return api.NewError(api.KindInternal, fmt.Sprintf("cannot continue the dirty bitmaps of %s: %v", spec.Backing, err))
	}
	return nil
}
