package move

import (
	"context"

	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
)

// destRoom estimates the size of the destination. A conversion to raw may need less.
func (k mover) destRoom(ctx context.Context, p movePlan, d moveDisk, content storage.Volume, extent int64) (int64, error) {
	if deps.IsThin(d.Tags) {
		return k.thinSize(ctx, p.UUID, d, content)
	}
	if d.fromFile() {
		return k.Sizer().FileVolumeSize(ctx, content, d.ToFormat, extent)
	}
	if d.Format == deps.FormatRaw && d.ToFormat == deps.FormatQcow2 {
		return k.Sizer().VolumeSize(ctx, deps.FormatQcow2, d.Size, extent)
	}
	if content.Thin() {
		return deps.RoundUp(content.VirtualSize(), extent), nil
	}
	return deps.RoundUp(d.Size, extent), nil
}

// newSize returns the size of a destination volume. Unless it is thin or converted, it is that of the source volume.
func (k mover) newSize(ctx context.Context, running string, d moveDisk, content storage.Volume) (int64, error) {
	extent, _, err := k.Engine.ExtentSize(ctx, deps.VGOf(d.Dest))
	size, virtual := d.Size, content.VirtualSize()
	switch {
	case err != nil:
		return 0, err
	case deps.IsThin(d.Tags):
		return k.thinSize(ctx, running, d, content)
	case d.fromFile():
		return k.Sizer().FileVolumeSize(ctx, content, d.ToFormat, extent)
	case d.Format == d.ToFormat:
	case d.ToFormat == deps.FormatQcow2:
		return k.Sizer().VolumeSize(ctx, deps.FormatQcow2, virtual, extent)
	case extent <= 0 || virtual%extent != 0:
		return 0, deps.BadRequest("the size of the disk on %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), so a raw volume would change it; resize the disk first", d.Volume, virtual, deps.VGOf(d.Dest), extent)
	default:
		size = virtual
	}
	return deps.RoundUp(size, extent), nil
}

// thinSize returns the size of a thin destination. running is the UUID of the running guest, if any.
func (k mover) thinSize(ctx context.Context, running string, d moveDisk, content storage.Volume) (int64, error) {
	s := deps.ThinSource{Volume: content, File: d.File, UUID: running, Target: d.target(), Bytewise: running == "" && d.Format == d.ToFormat && !d.Rewrite}
	if d.Sparse {
		s.UUID = ""
	}
	return k.Sizer().ThinCopySize(ctx, deps.VGOf(d.Dest), s)
}

// growth is what the disk of a source file gains on a volume of the given size.
func (d moveDisk) growth(content storage.Volume, size int64) int64 {
	if !d.fromFile() || d.toFile() || d.ToFormat != deps.FormatRaw {
		return 0
	}
	return size - content.Image.Header.Keys.Length - content.VirtualSize()
}
