package deps

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// DiskOf returns the identity of a volume, which is zero for the zero Volume.
func DiskOf(ctx context.Context, d Deps, v model.Volume) (model.Disk, error) {
	if v.ID.LV == "" {
		return model.Disk{}, nil
	}
	if !v.InheritsDisk() && !v.Template() { // its own tags decide
		return model.Disks{}.Of(v), nil
	}
	all, err := d.Engine.ManagedVolumes(ctx)
	return model.DisksOf(all).Of(v), err
}

// SuccessorTags returns what a volume passes on to the one that replaces it: its identity, and the administrator's tags.
func SuccessorTags(ctx context.Context, d Deps, v model.Volume) ([]string, error) {
	disk, err := DiskOf(ctx, d, v)
	return model.WithDisk(storage.AdministratorTags(v), disk), err
}

// SetDisk gives volumes an identity. It needs no lock on them.
func SetDisk(ctx context.Context, d Deps, w activation.Work, volumes []model.Volume, disk model.Disk) error {
	var outdated []string
	for _, v := range volumes {
		for _, tag := range v.TagsWith(model.TagDisk) {
			if tag != disk.Tag() && !slices.Contains(outdated, tag) {
				outdated = append(outdated, tag)
			}
		}
	}
	return d.Engine.RetagAll(ctx, w, volumes, []string{disk.Tag()}, outdated)
}
