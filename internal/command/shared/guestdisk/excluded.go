package guestdisk

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/libvirt/domain"
)

// DiskIdentity returns what stays with a disk when its target changes: its own volumes, top first, or else its source.
func (f Finder) DiskIdentity(ctx context.Context, dom *domain.Domain, target string) (volumes []model.Volume, source string, _ error) {
	i := slices.IndexFunc(dom.Disks, func(disk domain.Disk) bool { return disk.Target == target && !disk.Source.Empty() })
	if i < 0 {
		return nil, "network disk " + target, nil
	}
	top, managed, err := f.VolumeOf(ctx, dom, dom.Disks[i])
	if tolerate.Failed(err) {
		return nil, "", err
	}
	if !managed {
		return nil, dom.Disks[i].Source.String(), nil
	}
	volumes = append(volumes, top)
	chain, err := f.Engine.Chain(ctx, dom.Disks[i])
	tolerate.Warn(ctx, "read the layers of disk "+target, err) // a damaged disk must be excludable
	for _, l := range chain[min(1, len(chain)):] {
		if l.Volume == "" {
			break
		}
		v, err := f.Engine.Lookup(ctx, l.Volume)
		if tolerate.Failed(err) {
			return volumes, "", err
		}
		owner, isOwned := v.OwningGuest()
		isForeign := isOwned && owner != dom.UUID
		if !v.Frozen() || isForeign {
			break
		}
		volumes = append(volumes, v)
	}
	return volumes, "", nil
}

// ExcludedDisks returns the targets of the disks that backup.exclude leaves out. With an error, it may lack some.
func (f Finder) ExcludedDisks(ctx context.Context, dom *domain.Domain, g policy.Guest) (targets []string, failed error) {
	isTagged := func(v model.Volume) bool { return v.HasTag(model.TagExcluded + dom.UUID) }
	for _, drive := range dom.Drives {
		excluded := slices.Contains(g.Excluded, drive.Target)
		if g.ByDisk {
			volumes, source, err := f.DiskIdentity(ctx, dom, drive.Target)
			failed = errors.Join(failed, err)
			excluded = slices.Contains(g.Sources, source) || slices.ContainsFunc(volumes, isTagged)
		}
		if excluded {
			targets = append(targets, drive.Target)
		}
	}
	return targets, failed
}
