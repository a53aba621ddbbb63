package move

import (
	"cmp"
	"context"

	"virtlvm/internal/command"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// startRunning creates the destinations and starts the block copies that are not running yet.
func (k mover) startRunning(ctx context.Context, c command.Command, p movePlan) error {
	sources := make([]storage.Volume, len(p.Disks)) // all are checked before the first copy begins
	for i, d := range p.Disks {
		src, err := k.Engine.Lookup(ctx, d.Volume)
		if err = cmp.Or(err, kit.Unreplaced(src, d.SourceID)); err != nil {
			return err
		}
		if sources[i], err = k.movable(ctx, p, &d, src); err != nil {
			return err
		}
	}
	for i, d := range p.Disks {
		size, err := k.newSize(ctx, d, sources[i].VirtualSize())
		if err != nil {
			return err
		}
		dst, err := k.Engine.Create(ctx, p.work(c.Key), d.Dest, size, d.Tags...)
		if err != nil {
			return err
		}
		at, err := k.observe(p, d, dst.ID)
		if err != nil {
			return err
		}
		if at.disk != onSource || at.mirror {
			continue
		}
		if err := k.CreateTarget(ctx, sources[i], kit.Device(d.Dest), d.ToFormat, true); err != nil {
			return err
		}
		if err := k.Virt.BlockCopy(ctx, p.UUID, d.target(), kit.Device(d.Dest), d.ToFormat, p.Bandwidth*kit.Mebibyte); err != nil {
			return err
		}
	}
	return nil
}

// newSize returns the size of the destination. Without a conversion it is that of the source.
func (k mover) newSize(ctx context.Context, d moveDisk, virtual int64) (int64, error) {
	extent, _, err := k.Engine.ExtentSize(ctx, kit.VGOf(d.Dest))
	size := d.Size
	switch {
	case err != nil:
		return 0, err
	case d.Format == d.ToFormat:
	case d.ToFormat == kit.FormatQcow2:
		return k.VolumeSize(ctx, kit.FormatQcow2, virtual, extent)
	case extent <= 0 || virtual%extent != 0:
		return 0, kit.BadRequest("the size of the disk on %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), so a raw volume would change it; resize the disk first", d.Volume, virtual, kit.VGOf(d.Dest), extent)
	default:
		size = virtual
	}
	return kit.RoundUp(size, extent), nil
}

// dest returns the destination of a disk, or the zero value if it does not exist.
func (k mover) dest(ctx context.Context, d moveDisk) (model.Volume, error) {
	dst, err := k.Engine.Lookup(ctx, d.Dest)
	if kit.IsNotFound(err) {
		return model.Volume{}, nil
	}
	return dst, err
}

// abort cancels the active block copies.
func (k mover) abort(ctx context.Context, p movePlan) error {
	for _, d := range p.Disks {
		at, err := k.observe(p, d, model.VolumeID{})
		if err != nil {
			return err
		}
		if !at.mirror {
			continue
		}
		if err := k.Virt.AbortBlockJob(ctx, p.UUID, d.target()); err != nil {
			return err
		}
	}
	return nil
}
