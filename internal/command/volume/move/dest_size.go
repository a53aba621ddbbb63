package move

import (
	"context"

	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
)

// destRoom estimates the size of a destination volume, for the plan. A conversion to raw may need less.
func (k mover) destRoom(ctx context.Context, plan movePlan, disk moveDisk, content storage.Volume, extent int64) (int64, error) {
	switch {
	case deps.IsThin(disk.Tags):
		return k.thinSize(ctx, plan.UUID, disk, content)
	case disk.fromFile():
		return k.Sizer().FileVolumeSize(ctx, content, disk.ToFormat, extent)
	case disk.Format == deps.FormatRaw && disk.ToFormat == deps.FormatQcow2:
		return k.Sizer().VolumeSize(ctx, deps.FormatQcow2, disk.Size, extent)
	case content.Thin():
		return deps.RoundUp(content.VirtualSize(), extent), nil
	}
	return deps.RoundUp(disk.Size, extent), nil
}

// newSize returns the size with which a destination volume is created. Unless it is thin or converted, that is the size
// of the source volume. runningUUID is that of the running guest, if any.
func (k mover) newSize(ctx context.Context, runningUUID string, disk moveDisk, content storage.Volume) (int64, error) {
	vg := deps.VGOf(disk.Dest)
	extent, _, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return 0, err
	}

	virtualSize := content.VirtualSize()
	switch {
	case deps.IsThin(disk.Tags):
		return k.thinSize(ctx, runningUUID, disk, content)
	case disk.fromFile():
		return k.Sizer().FileVolumeSize(ctx, content, disk.ToFormat, extent)
	case !disk.changesFormat():
		return deps.RoundUp(disk.Size, extent), nil
	case disk.ToFormat == deps.FormatQcow2:
		return k.Sizer().VolumeSize(ctx, deps.FormatQcow2, virtualSize, extent)
	}

	// The image is converted to raw, so the size of the volume becomes that of the disk.
	if !isWholeExtents(virtualSize, extent) {
		return 0, deps.BadRequest("the size of the disk on %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), "+
			"so a raw volume would change it; resize the disk first", disk.Volume, virtualSize, vg, extent)
	}
	return deps.RoundUp(virtualSize, extent), nil
}

func isWholeExtents(size, extent int64) bool { return extent > 0 && size%extent == 0 }

// thinSize returns the size of a thin destination. runningUUID is that of the running guest, if any.
func (k mover) thinSize(ctx context.Context, runningUUID string, disk moveDisk, content storage.Volume) (int64, error) {
	source := deps.ThinSource{
		Volume:   content,
		File:     disk.File,
		UUID:     runningUUID,
		Target:   disk.target(),
		Bytewise: runningUUID == "" && !disk.reencodes(),
	}
	if disk.Sparse {
		source.UUID = "" // go by the data, and not by how far QEMU has written
	}
	return k.Sizer().ThinCopySize(ctx, deps.VGOf(disk.Dest), source)
}

// growth returns the bytes that the disk of a source file gains on a raw volume of the given size. It is 0 for any other move.
func (d moveDisk) growth(content storage.Volume, volumeSize int64) int64 {
	fileToVolume := d.fromFile() && !d.toFile()
	if !fileToVolume || d.ToFormat != deps.FormatRaw {
		return 0
	}
	return volumeSize - content.Image.Header.Keys.Length - content.VirtualSize()
}
