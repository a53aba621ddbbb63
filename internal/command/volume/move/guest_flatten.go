package move

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
)

// A relocation copies only chains of volumes. If a chain includes a file, --with-backing therefore moves the top image,
// and then flattens the new volume.

// planFlattening returns such a plan, or none if no disk needs it.
func (k guestMove) planFlattening(ctx context.Context, args api.GuestMoveArgs) (none command.Plan, _ error) {
	onVolumes, withFiles, err := k.sortChains(ctx, args)
	if err != nil || len(withFiles) == 0 {
		return none, err
	}
	var plan guestMovePlan
	if len(onVolumes) > 0 {
		first := args
		first.Disks = onVolumes
		if _, err := k.planToStorage(ctx, first); err != nil {
			return none, err
		}
		plan.Stages = append(plan.Stages, first)
	}
	args.Backing = false
	plan.Stages = append(plan.Stages, args)
	tops, err := k.planToStorage(ctx, args)
	if err != nil {
		return none, err
	}
	for i, v := range tops.Volumes {
		if v.Tier == api.TierFull && slices.Contains(withFiles, v.Disk) {
			plan.Flatten = append(plan.Flatten, api.FlattenArgs{Volume: v.To, Bandwidth: args.Bandwidth})
			tops.Volumes[i].Reason += "; the command then flattens it"
		}
	}
	return stagedPlan(plan, tops.Volumes)
}

// sortChains returns the targets of the moving disks that have backing images.
func (k guestMove) sortChains(ctx context.Context, args api.GuestMoveArgs) (onVolumes, withFiles []string, _ error) {
	dom, running, err := k.movableGuest(ctx, args.Guest)
	if err != nil {
		return nil, nil, err
	}
	disks, err := k.disksOf(ctx, dom, args.Disks)
	for _, disk := range disks {
		if k.whyStays(ctx, disk, destination{vg: args.ToVG}, len(args.Disks) > 0) != "" {
			continue
		}
		layers, unread := k.Engine.Chain(ctx, disk.Disk)
		if unread != nil {
			return nil, nil, unread
		}
		files := slices.DeleteFunc(slices.Clone(layers), func(layer storage.Layer) bool { return layer.Volume != "" })
		switch _, inSnapshots := disk.volume.HasTagOf(model.TagLayer); {
		case len(layers) < 2:
		case len(files) == 0:
			onVolumes = append(onVolumes, disk.Target)
		case inSnapshots:
			onVolumes = append(onVolumes, disk.Target)
			api.Warn(ctx, api.WarnOther, "", "disk %s still needs %s, because it has snapshots; delete them, then run 'virtlvm volume flatten'",
				disk.Target, files[0].Path)
		default:
			withFiles = append(withFiles, disk.Target)
			if err := k.checkBackingFiles(ctx, layers[1:]); err != nil && !running { // QEMU reads those of a running guest
				return nil, nil, deps.BadRequest("cannot copy the backing image of disk %s: %v", disk.Target, err)
			}
		}
	}
	return onVolumes, withFiles, err
}

// checkBackingFiles verifies that the caller may read them, because a header can name any file on the host.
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
