package kit

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
)

// VolumeResult describes a volume that a command has created or changed. An empty format is taken from its tags.
func (d Deps) VolumeResult(ctx context.Context, name, format string, virtual int64) api.VolumeResult {
	v, _ := d.Engine.Lookup(ctx, name) // the command has succeeded even if LVM does not answer now
	return api.VolumeResult{
		Volume: name, Path: Device(name), Format: cmp.Or(format, v.Format(), FormatRaw), UUID: v.ID.LV, Size: v.Size, VirtualSize: virtual,
	}
}
