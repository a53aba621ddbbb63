package move

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
)

// A relocation copies only chains of volumes. If a chain includes a file, --with-backing therefore moves the top image,
// and then flattens the new volume.

// planFlattening plans those steps as a staged move. needed is false if no disk has to be flattened.
func (k guestMove) planFlattening(ctx context.Context, args api.GuestMoveArgs) (staged command.Plan, needed bool, err error) {
	toRelocate, toFlatten, err := k.sortChains(ctx, args)
	if err != nil || len(toFlatten) == 0 {
		return command.Plan{}, false, err
	}

	// The first stage moves the disks that can take their backing images along.
	var plan guestMovePlan
	if len(toRelocate) > 0 {
		chainStage := args
		chainStage.Disks = toRelocate
		if _, err := k.planToStorage(ctx, chainStage); err != nil {
			return command.Plan{}, false, err
		}
		plan.Stages = append(plan.Stages, chainStage)
	}

	// The next one moves the top images of the other disks.
	topStage := args
	topStage.Backing = false
	topPlan, err := k.planToStorage(ctx, topStage)
	if err != nil {
		return command.Plan{}, false, err
	}
	plan.Stages = append(plan.Stages, topStage)

	for i, volume := range topPlan.Volumes {
		if volume.Tier == api.TierFull && slices.Contains(toFlatten, volume.Disk) {
			plan.Flatten = append(plan.Flatten, api.FlattenArgs{Volume: volume.To, Bandwidth: args.Bandwidth})
			topPlan.Volumes[i].Reason += "; the command then flattens it"
		}
	}
	staged = stagedPlan(plan, topPlan.Volumes)
	staged.Stop = topPlan.Stop
	return staged, true, nil
}

// sortChains returns the targets of the moving disks that have backing images. A disk is flattened if its chain includes a
// file and it has no snapshots, and otherwise relocated.
func (k guestMove) sortChains(ctx context.Context, args api.GuestMoveArgs) (toRelocate, toFlatten []string, err error) {
	dom, isRunning, err := k.movableGuest(ctx, args.Guest)
	if err != nil {
		return nil, nil, err
	}
	disks, err := k.disksOf(ctx, dom, args.Disks)
	if err != nil {
		return nil, nil, err
	}

	for _, disk := range disks {
		if !k.movesToVG(ctx, disk, args) {
			continue
		}
		layers, err := k.Engine.Chain(ctx, disk.Disk)
		if err != nil {
			return nil, nil, err
		}
		if len(layers) < 2 {
			continue
		}

		firstFile := slices.IndexFunc(layers, func(layer storage.Layer) bool { return layer.Volume == "" })
		_, hasSnapshots := disk.volume.HasTagOf(model.TagLayer)
		switch {
		case firstFile < 0:
			toRelocate = append(toRelocate, disk.Target)
		case hasSnapshots:
			toRelocate = append(toRelocate, disk.Target)
			api.Warn(ctx, api.WarnOther, "", "disk %s still needs %s, because it has snapshots; delete them, then run %s",
				disk.Target, layers[firstFile].Path, api.Advise("virtlvm volume flatten %s:%s", args.Guest, disk.Target))
		default:
			toFlatten = append(toFlatten, disk.Target)
			err := k.checkBackingFiles(ctx, layers[1:])
			if err != nil && !isRunning { // QEMU reads those of a running guest
				return nil, nil, refuse.BadRequest("cannot copy the backing image of disk %s: %v", disk.Target, err)
			}
		}
	}
	return toRelocate, toFlatten, nil
}

// checkBackingFiles verifies that the caller may read the files in a chain, because a header can name any file on the host.
func (k guestMove) checkBackingFiles(ctx context.Context, backing []storage.Layer) error {
	for _, layer := range backing {
		if layer.Volume != "" {
			continue
		}
		if _, err := k.UserFiles().SourceFile(ctx, layer.Path); err != nil {
			return err
		}
	}
	return nil
}
