package move

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/storage"
)

// startLive creates the destinations and starts the block copies that are not running yet.
func (k mover) startLive(ctx context.Context, cmd command.Command, plan movePlan) (err error) {
	sources := make([]storage.Volume, len(plan.Disks)) // all are checked before the first copy begins
	for i, disk := range plan.Disks {
		if sources[i], err = k.recheckSource(ctx, plan, &disk); err != nil {
			return err
		}
	}
	for i, disk := range plan.Disks {
		if err := k.startMirror(ctx, cmd.Key, plan, disk, sources[i]); err != nil {
			return err
		}
	}
	return nil
}

// recheckSource repeats the checks of the plan.
func (k mover) recheckSource(ctx context.Context, plan movePlan, disk *moveDisk) (storage.Volume, error) {
	if disk.fromFile() {
		return k.recheckFile(ctx, plan, disk)
	}
	src, err := deps.LookupPlanned(ctx, k.Engine, disk.Volume, disk.SourceID)
	if err != nil {
		return storage.Volume{}, err
	}
	return k.describeMovable(ctx, plan, disk, src)
}

func (k mover) startMirror(ctx context.Context, key string, plan movePlan, disk moveDisk, src storage.Volume) (err error) {
	var dst dest.Target
	if !disk.toFile() {
		if dst, err = k.createDest(ctx, plan.work(key), disk, src, 0); err != nil {
			return err
		}
	}
	if at, err := k.observeLive(plan, disk, dst.Volume.ID); err != nil || at.location != onSource || at.mirroring {
		return err
	}
	if err := k.ActivatePaused(ctx, plan.UUID); err != nil {
		return err
	}
	var backing []string
	for i := 1; i < len(disk.Chain) && i <= len(src.Backing); i++ {
		backing, src.Backing[i-1].Path = append(backing, disk.Chain[i].Path), disk.Chain[i].Path
	}
	if disk.toFile() {
		err = k.createMirrorFile(ctx, key, disk, src)
	} else {
		err = k.CreateTarget(ctx, src, deps.Device(disk.Dest), disk.ToFormat, true)
	}
	if by := disk.growth(src, dst.Volume.Size); err == nil && by > 0 {
		err = k.growDisk(ctx, plan, disk, src.VirtualSize()+by)
	}
	if err != nil {
		return err
	}
	defer k.Engine.ExpectImage(plan.UUID, pathOf(disk.Dest))()
	return k.Virt.BlockCopy(ctx, plan.UUID, disk.target(), pathOf(disk.Dest), disk.ToFormat, plan.Bandwidth*deps.Mebibyte, backing...)
}

// growDisk extends a disk in a file, because QEMU mirrors only between equal sizes. It never truncates one.
func (k mover) growDisk(ctx context.Context, plan movePlan, disk moveDisk, size int64) error {
	if now, err := k.Virt.Capacity(ctx, plan.UUID, disk.target()); err != nil || now >= size {
		return err
	}
	return k.Virt.BlockResize(ctx, plan.UUID, disk.target(), size)
}

// abortMirrors cancels the active block copies.
func (k mover) abortMirrors(ctx context.Context, plan movePlan) error {
	for _, disk := range plan.Disks {
		at, err := k.observeLive(plan, disk, model.VolumeID{})
		if err != nil {
			return err
		}
		if !at.mirroring {
			continue
		}
		if err := k.Virt.AbortBlockJob(ctx, plan.UUID, disk.target()); err != nil {
			return err
		}
	}
	return nil
}
