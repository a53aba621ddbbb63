package deps

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/domain"
)

// KeptBase follows the name of a backing image that a command has taken out of a guest's chain. Others may still use it.
const KeptBase = ", which stays usable: delete it when no image needs it"

// DroppedVolumes returns the guest's own disks and media that a new definition lacks, by target. from may be nil. The layers
// of snapshots are left out, because the record accounts for them.
func DroppedVolumes(ctx context.Context, d Deps, from, to *domain.Domain) map[string]model.Volume {
	dropped := map[string]model.Volume{}
	for i := 0; from != nil && i < len(from.Disks); i++ {
		disk := from.Disks[i]
		v, managed, err := d.VolumeOf(ctx, from, disk)
		tolerate.Warn(ctx, "determine whether the guest loses disk "+disk.Target, err)
		if _, layer := v.OwningGuest(); !managed || layer || !disk.Drive() || disk.Role != model.RoleWritable && !v.HasTag(model.TagMedium) {
			continue
		}
		if !slices.ContainsFunc(to.Disks, func(other domain.Disk) bool {
			same, err := d.IsAt(other.Source, v.Name(), v.ID)
			return same || err != nil
		}) {
			dropped[disk.Target] = v
		}
	}
	return dropped
}
