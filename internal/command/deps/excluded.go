package deps

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/libvirt/domain"
)

// DiskIdentity returns what stays with a disk when its target changes: its own volumes, top first, or else its source.
func (d Deps) DiskIdentity(ctx context.Context, dom *domain.Domain, target string) (volumes []model.Volume, source string) {
	i := slices.IndexFunc(dom.Disks, func(disk domain.Disk) bool { return disk.Target == target && !disk.Source.Empty() })
	if i < 0 {
		return nil, "network disk " + target
	}
	top, managed, _ := d.VolumeOf(ctx, dom, dom.Disks[i]) // an unidentified disk is backed up
	if !managed {
		return nil, dom.Disks[i].Source.String()
	}
	volumes = append(volumes, top)
	chain, _ := d.Engine.Chain(ctx, dom.Disks[i])
	for _, l := range chain[min(1, len(chain)):] {
		v, _ := d.Engine.Lookup(ctx, l.Volume)
		if owner, owned := v.OwningGuest(); !v.Frozen() || owned && owner != dom.UUID {
			break
		}
		volumes = append(volumes, v)
	}
	return volumes, ""
}

// ExcludedDisks returns the targets of the disks that backup.exclude leaves out.
func (d Deps) ExcludedDisks(ctx context.Context, dom *domain.Domain, g policy.Guest) (targets []string) {
	for _, drive := range dom.Drives {
		excluded := slices.Contains(g.Excluded, drive.Target)
		if g.ByDisk {
			volumes, source := d.DiskIdentity(ctx, dom, drive.Target)
			excluded = slices.Contains(g.Sources, source) || slices.ContainsFunc(volumes, func(v model.Volume) bool { return v.HasTag(model.TagExcluded + dom.UUID) })
		}
		if excluded {
			targets = append(targets, drive.Target)
		}
	}
	return targets
}
