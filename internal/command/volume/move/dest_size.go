package move

import (
	"context"

	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
)

// destRoom estimates the size of the destination. A conversion to raw may need less.
func (k mover) destRoom(ctx context.Context, plan movePlan, disk moveDisk, content storage.Volume, extent int64) (int64, error) {
	if deps.IsThin(disk.Tags) {
		return k.thinSize(ctx, plan.UUID, disk, content)
	}
	if disk.fromFile() {
		return k.Sizer().FileVolumeSize(ctx, content, disk.ToFormat, extent)
	}
	if disk.Format == deps.FormatRaw && disk.ToFormat == deps.FormatQcow2 {
		return k.Sizer().VolumeSize(ctx, deps.FormatQcow2, disk.Size, extent)
	}
	if content.Thin() {
		return deps.RoundUp(content.VirtualSize(), extent), nil
	}
	return deps.RoundUp(disk.Size, extent), nil
}

// newSize returns the size of a destination volume. Unless it is thin or converted, it is that of the source volume.
func (k mover) newSize(ctx context.Context, running string, disk moveDisk, content storage.Volume) (int64, error) {
	extent, _, err := k.Engine.ExtentSize(ctx, deps.VGOf(disk.Dest))
	size, virtual := disk.Size, content.VirtualSize()
	switch {
	case err != nil:
		return 0, err
	case deps.IsThin(disk.Tags):
		return k.thinSize(ctx, running, disk, content)
	case disk.fromFile():
		return k.Sizer().FileVolumeSize(ctx, content, disk.ToFormat, extent)
	case disk.Format == disk.ToFormat:
	case disk.ToFormat == deps.FormatQcow2:
		return k.Sizer().VolumeSize(ctx, deps.FormatQcow2, virtual, extent)
	case extent <= 0 || virtual%extent != 0:
		return 0, deps.BadRequest("the size of the disk on %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), so a raw volume would change it; resize the disk first", disk.Volume, virtual, deps.VGOf(disk.Dest), extent)
	default:
		size = virtual
	}
	return deps.RoundUp(size, extent), nil
}

// thinSize returns the size of a thin destination. running is the UUID of the running guest, if any.
func (k mover) thinSize(ctx context.Context, running string, disk moveDisk, content storage.Volume) (int64, error) {
	s := deps.ThinSource{Volume: content, File: disk.File, UUID: running, Target: disk.target(), Bytewise: running == "" && disk.Format == disk.ToFormat && !disk.Rewrite}
	if disk.Sparse {
		s.UUID = ""
	}
	return k.Sizer().ThinCopySize(ctx, deps.VGOf(disk.Dest), s)
}

// growth is what the disk of a source file gains on a volume of the given size.
func (d moveDisk) growth(content storage.Volume, size int64) int64 {
	if !d.fromFile() || d.toFile() || d.ToFormat != deps.FormatRaw {
		return 0
	}
	return size - content.Image.Header.Keys.Length - content.VirtualSize()
}
