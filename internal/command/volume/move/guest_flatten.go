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
func (k guestMove) planFlattening(ctx context.Context, a api.GuestMoveArgs) (none command.Plan, _ error) {
	onVolumes, withFiles, err := k.sortChains(ctx, a)
	if err != nil || len(withFiles) == 0 {
		return none, err
	}
	var p guestMovePlan
	if len(onVolumes) > 0 {
		first := a
		first.Disks = onVolumes
		if _, err := k.toStorage(ctx, first); err != nil {
			return none, err
		}
		p.Stages = append(p.Stages, first)
	}
	a.Backing = false
	p.Stages = append(p.Stages, a)
	tops, err := k.toStorage(ctx, a)
	if err != nil {
		return none, err
	}
	for i, v := range tops.Volumes {
		if v.Tier == api.TierFull && slices.Contains(withFiles, v.Disk) {
			p.Flatten = append(p.Flatten, api.FlattenArgs{Volume: v.To, Bandwidth: a.Bandwidth})
			tops.Volumes[i].Reason += "; the command then flattens it"
		}
	}
	return stagedPlan(p, tops.Volumes)
}

// sortChains returns the targets of the moving disks that have backing images.
func (k guestMove) sortChains(ctx context.Context, a api.GuestMoveArgs) (onVolumes, withFiles []string, _ error) {
	dom, running, err := k.movableGuest(ctx, a.Guest)
	if err != nil {
		return nil, nil, err
	}
	disks, err := k.disksOf(ctx, dom, a.Disks)
	for _, d := range disks {
		if k.whyStays(ctx, d, destination{vg: a.ToVG}, len(a.Disks) > 0) != "" {
			continue
		}
		layers, unread := k.Engine.Chain(ctx, d.Disk)
		if unread != nil {
			return nil, nil, unread
		}
		files := slices.DeleteFunc(slices.Clone(layers), func(l storage.Layer) bool { return l.Volume != "" })
		switch _, inSnapshots := d.volume.HasTagOf(model.TagLayer); {
		case len(layers) < 2:
		case len(files) == 0:
			onVolumes = append(onVolumes, d.Target)
		case inSnapshots:
			onVolumes = append(onVolumes, d.Target)
			api.Warn(ctx, api.WarnOther, "", "disk %s still needs %s, because it has snapshots; delete them, then run 'virtlvm volume flatten'",
				d.Target, files[0].Path)
		default:
			withFiles = append(withFiles, d.Target)
			if err := k.checkBackingFiles(ctx, layers[1:]); err != nil && !running { // QEMU reads those of a running guest
				return nil, nil, deps.BadRequest("cannot copy the backing image of disk %s: %v", d.Target, err)
			}
		}
	}
	return onVolumes, withFiles, err
}

// checkBackingFiles verifies that the caller may read them, because a header can name any file on the host.
func (k guestMove) checkBackingFiles(ctx context.Context, backing []storage.Layer) error {
	for _, l := range backing {
		if l.Volume != "" {
			continue
		}
		if _, err := k.UserFiles().SourceFile(ctx, l.Path); err != nil {
			return err
		}
	}
	return nil
}
