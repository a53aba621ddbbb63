package move

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/storage"
)

// startRunning creates the destinations and starts the block copies that are not running yet.
func (k mover) startRunning(ctx context.Context, c command.Command, p movePlan) (err error) {
	sources := make([]storage.Volume, len(p.Disks)) // all are checked before the first copy begins
	for i, d := range p.Disks {
		if sources[i], err = k.reopen(ctx, p, &d); err != nil {
			return err
		}
	}
	for i, d := range p.Disks {
		if err := k.startMirror(ctx, c.Key, p, d, sources[i]); err != nil {
			return err
		}
	}
	return nil
}

// reopen repeats the checks of the plan.
func (k mover) reopen(ctx context.Context, p movePlan, d *moveDisk) (storage.Volume, error) {
	if d.fromFile() {
		return k.reopenFile(ctx, p, d)
	}
	src, err := deps.LookupPlanned(ctx, k.Engine, d.Volume, d.SourceID)
	if err != nil {
		return storage.Volume{}, err
	}
	return k.movable(ctx, p, d, src)
}

func (k mover) startMirror(ctx context.Context, key string, p movePlan, d moveDisk, src storage.Volume) (err error) {
	var dst dest.Target
	if !d.toFile() {
		if dst, err = k.create(ctx, p.work(key), d, src, 0); err != nil {
			return err
		}
	}
	if at, err := k.observe(p, d, dst.Volume.ID); err != nil || at.disk != onSource || at.mirror {
		return err
	}
	if err := k.ActivatePaused(ctx, p.UUID); err != nil {
		return err
	}
	var backing []string
	for i := 1; i < len(d.Chain) && i <= len(src.Backing); i++ {
		backing, src.Backing[i-1].Path = append(backing, d.Chain[i].Path), d.Chain[i].Path
	}
	if d.toFile() {
		err = k.createMirrorFile(ctx, key, d, src)
	} else {
		err = k.CreateTarget(ctx, src, deps.Device(d.Dest), d.ToFormat, true)
	}
	if by := d.growth(src, dst.Volume.Size); err == nil && by > 0 {
		err = k.grow(ctx, p, d, src.VirtualSize()+by)
	}
	if err != nil {
		return err
	}
	defer k.Engine.ExpectImage(p.UUID, pathOf(d.Dest))()
	return k.Virt.BlockCopy(ctx, p.UUID, d.target(), pathOf(d.Dest), d.ToFormat, p.Bandwidth*deps.Mebibyte, backing...)
}

// grow extends a disk in a file, because QEMU mirrors only between equal sizes. It never truncates one.
func (k mover) grow(ctx context.Context, p movePlan, d moveDisk, size int64) error {
	if now, err := k.Virt.Capacity(ctx, p.UUID, d.target()); err != nil || now >= size {
		return err
	}
	return k.Virt.BlockResize(ctx, p.UUID, d.target(), size)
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
