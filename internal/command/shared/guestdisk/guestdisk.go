// Package guestdisk is what commands do with the disks of a guest: it finds their volumes and secrets, updates their
// declarations, and switches a running guest to other images.
package guestdisk

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// Finder relates the disks of guests to managed volumes.
type Finder struct {
	Host   string
	Engine interface {
		Lookup(ctx context.Context, name string) (model.Volume, error)
		HoldsBy(owner string) []model.Hold
		HoldsOf(id model.VolumeID) []model.Hold
		Chain(ctx context.Context, disk domain.Disk) ([]storage.Layer, error)
	}
	Resolver *domain.Resolver
	Local    func() lookup.Host
}

// VolumeOf returns the managed volume of a disk's top image; ours is false if there is none.
func (f Finder) VolumeOf(ctx context.Context, dom *domain.Domain, disk domain.Disk) (v model.Volume, ours bool, err error) {
	ref, isLV, err := f.Resolver.Resolve(disk.Source)
	if _, candidate := domain.Candidate(err); candidate && !disk.Source.Optional {
		return v, false, refuse.Undetermined("disk %s of guest %s: %v", disk.Target, dom.Name, err)
	}
	if !isLV {
		return v, false, nil
	}
	name := ref.VG + "/" + ref.LV
	if ref.VG == "" {
		for _, h := range f.Engine.HoldsBy(dom.UUID) {
			if h.Volume.DMUUID() == ref.DMUUID {
				name = h.Name
			}
		}
	}
	if name == "/" {
		return v, false, refuse.Undetermined(
			"disk %s of guest %s refers to an inactive volume by UUID; change its path to /dev/VG/LV with %s",
			disk.Target, dom.Name, api.Advise("virsh edit"))
	}

	v, err = f.Engine.Lookup(ctx, name)
	isOmitted := disk.Source.Optional && inventory.IsGone(err)
	if api.KindOf(err) == api.KindOutOfScope || isOmitted {
		return v, false, nil
	}
	return v, err == nil, err
}

// IsAt reports whether a source is a volume.
func (f Finder) IsAt(s domain.Source, name string, id model.VolumeID) (bool, error) {
	vg, lv, _ := strings.Cut(name, "/")
	at, err := f.Resolver.Names(s, vg, lv, id.DMUUID())
	if err != nil {
		return false, refuse.Undetermined("%v", err)
	}
	return at, nil
}

// FirstVG returns the VG of the first of some disks that is on a managed volume, or "".
func (f Finder) FirstVG(ctx context.Context, dom *domain.Domain, disks []domain.Disk) (string, error) {
	for _, disk := range disks {
		v, managed, err := f.VolumeOf(ctx, dom, disk)
		if tolerate.Failed(err) {
			return "", err
		}
		if managed {
			return v.VG, nil
		}
	}
	return "", nil
}

// FormatOf returns the format of a source. libvirt treats an undeclared format as raw.
func FormatOf(s domain.Source) string {
	if s.Format == "" {
		return storage.Raw
	}
	return s.Format
}

// KeptBase follows the name of a backing image that a command has taken out of a guest's chain. Others may still use it.
const KeptBase = ", which stays usable: delete it when no image needs it"

// DroppedVolumes returns the guest's own disks and media that a new definition lacks, by target. from may be nil. The layers
// of snapshots are left out, because the record accounts for them.
func (f Finder) DroppedVolumes(ctx context.Context, from, to *domain.Domain) map[string]model.Volume {
	dropped := map[string]model.Volume{}
	if from == nil {
		return dropped
	}
	for _, disk := range from.Disks {
		v, managed, err := f.VolumeOf(ctx, from, disk)
		tolerate.Warn(ctx, "determine whether the guest loses disk "+disk.Target, err)
		_, isLayer := v.OwningGuest()
		isOwn := disk.Drive() && (disk.Role == model.RoleWritable || v.HasTag(model.TagMedium))
		if !managed || isLayer || !isOwn {
			continue
		}
		mayBeKept := slices.ContainsFunc(to.Disks, func(other domain.Disk) bool {
			same, err := f.IsAt(other.Source, v.Name(), v.ID)
			return same || err != nil
		})
		if !mayBeKept {
			dropped[disk.Target] = v
		}
	}
	return dropped
}
