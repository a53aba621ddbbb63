package managedlv

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// Identities reads and sets which disk a volume is. That stays the same when another volume replaces it.
type Identities struct {
	Engine interface {
		ManagedVolumes(ctx context.Context) ([]model.Volume, error)
		RetagAll(ctx context.Context, w activation.Owner, vols []model.Volume, add, del []string) error
	}
}

// DiskOf returns the identity of a volume, which is zero for the zero Volume.
func (i Identities) DiskOf(ctx context.Context, v model.Volume) (model.Disk, error) {
	if v.ID.LV == "" {
		return model.Disk{}, nil
	}
	if !v.InheritsDisk() && !v.Template() { // its own tags decide
		return model.Disks{}.Of(v), nil
	}
	all, err := i.Engine.ManagedVolumes(ctx)
	return model.DisksOf(all).Of(v), err
}

// SuccessorTags returns what a volume passes on to the one that replaces it: its identity, and the administrator's tags.
func (i Identities) SuccessorTags(ctx context.Context, v model.Volume) ([]string, error) {
	disk, err := i.DiskOf(ctx, v)
	return model.WithDisk(storage.AdministratorTags(v), disk), err
}

// SetDisk gives volumes an identity. It needs no lock on them.
func (i Identities) SetDisk(ctx context.Context, w activation.Owner, volumes []model.Volume, disk model.Disk) error {
	var outdated []string
	for _, v := range volumes {
		for _, tag := range v.TagsWith(model.TagDisk) {
			if tag != disk.Tag() && !slices.Contains(outdated, tag) {
				outdated = append(outdated, tag)
			}
		}
	}
	return i.Engine.RetagAll(ctx, w, volumes, []string{disk.Tag()}, outdated)
}
