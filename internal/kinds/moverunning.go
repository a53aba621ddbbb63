package kinds

import (
	"cmp"
	"context"

	"virtlvm/internal/command"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// startRunning makes the new volumes and begins to copy to each. What was begun before is
// not begun again.
func (k moving) startRunning(ctx context.Context, c command.Command, p movePlan) error {
	sources := make([]storage.Volume, len(p.Disks)) // all are checked before the first copy begins
	for i, d := range p.Disks {
		src, err := k.Engine.Lookup(ctx, d.Volume)
		if err = cmp.Or(err, unreplaced(src, d.SourceID)); err != nil {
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
		at, err := k.see(p, d, dst.ID)
		if err != nil {
			return err
		}
		if at.disk != onSource || at.mirror {
			continue
		}
		if err := k.createTarget(ctx, sources[i], device(d.Dest), d.ToFormat, true); err != nil {
			return err
		}
		if err := k.Virt.BlockCopy(ctx, p.UUID, d.target(), device(d.Dest), d.ToFormat, p.Bandwidth*mebibyte); err != nil {
			return err
		}
	}
	return nil
}

// newSize is that of the new volume. An image that stays in its format keeps its room.
func (k moving) newSize(ctx context.Context, d moveDisk, virtual int64) (int64, error) {
	extent, _, err := k.Engine.ExtentSize(ctx, vgOf(d.Dest))
	size := d.Size
	switch {
	case err != nil:
		return 0, err
	case d.Format == d.ToFormat:
	case d.ToFormat == formatQcow2:
		return k.room(ctx, formatQcow2, virtual, extent)
	case extent <= 0 || virtual%extent != 0:
		return 0, badRequest("the disk on %s has %d bytes, which is no multiple of the extents of %s (%d bytes): as a raw volume it would change its size; extend it first", d.Volume, virtual, vgOf(d.Dest), extent)
	default:
		size = virtual
	}
	return roundUp(size, extent), nil
}

// dest is a disk's destination; its zero value where it is not there.
func (k moving) dest(ctx context.Context, d moveDisk) (model.Volume, error) {
	dst, err := k.Engine.Lookup(ctx, d.Dest)
	if isNotFound(err) {
		return model.Volume{}, nil
	}
	return dst, err
}

// abort ends the copies that are under way.
func (k moving) abort(ctx context.Context, p movePlan) error {
	for _, d := range p.Disks {
		at, err := k.see(p, d, model.VolumeID{})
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
