package deps

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// EmptySize returns an upper bound for the space that a new image takes.
func EmptySize(spec qemuimg.ImageSpec) int64 {
	cluster := storage.ClusterSize(spec.Options)
	size := 4*cluster + spec.Size/cluster*16/cluster*8 // the header and reference counts, and the L1 table
	if spec.Encrypted {
		size += 3 * Mebibyte
	}
	return size
}

// MakeRoom extends a volume to at least size bytes, and may take the reserve of its VG. The command, or a guest on
// this host, must hold the volume exclusively.
func (d Deps) MakeRoom(ctx context.Context, w activation.Work, v model.Volume, size int64) (model.Volume, error) {
	now, err := d.Engine.Lookup(ctx, v.Name())
	if err != nil {
		return v, err
	}
	if err := Unreplaced(now, v.ID); err != nil || now.Size >= size {
		return now, err
	}
	if size = RoundUp(size, now.VGExtentSize); size-now.Size > now.VGFree {
		return now, NoSpace(now.VG, size-now.Size, now.VGFree)
	}
	if err := d.Engine.Resize(ctx, w, now, size); err != nil {
		return now, err
	}
	now.Size = size
	return now, nil
}
