package layers

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// Name returns the name of an image, which is the same for all paths of a volume.
func Name(rs *inventory.Resolver, s domain.Source) model.ImageName {
	if ref, isLV, err := rs.Disks.Resolver.Resolve(s); err == nil && isLV {
		if ref, err := rs.WithNames(ref); err == nil {
			return model.NameImage(ref.VG + "/" + ref.LV)
		}
	}
	if located, err := rs.Disks.Resolver.Locate(s); err == nil {
		s = located
	}
	return model.NameImage(cmp.Or(s.Path, s.Volume))
}

// Depth returns the position of an image or its data file in the declared chain of a disk, where 0 is the top, or else -1.
func (gu *Guard) Depth(disk domain.Disk, image model.ImageName) int {
	return slices.IndexFunc(append([]domain.Source{disk.Source}, disk.Backing...), func(s domain.Source) bool {
		return Name(gu.Resolver, s) == image || s.Data != nil && Name(gu.Resolver, *s.Data) == image
	})
}

// DiskWith returns the first <disk> whose declared chain has an image, and its depth there, or else -1.
func (gu *Guard) DiskWith(d *domain.Domain, image model.ImageName) (domain.Disk, int) {
	for _, disk := range d.Disks {
		if depth := gu.Depth(disk, image); depth >= 0 && disk.Drive() {
			return disk, depth
		}
	}
	return domain.Disk{}, -1
}

// Announce records on the shared storage that a running guest may switch to an image. libvirt does not say for which
// disk the image is, so unless it is in a chain already, that applies to all of them.
func (gu *Guard) Announce(ctx context.Context, d *domain.Domain, path string, snapshot bool) error {
	s := model.Switch{Guest: d.UUID, To: Name(gu.Resolver, domain.Source{Path: path})}
	disks := d.Disks
	if disk, depth := gu.DiskWith(d, s.To); depth >= 0 {
		disks = []domain.Disk{disk}
	} else {
		s.Overlay = snapshot && gu.blankVolume(ctx, path)
	}
	carriers := map[string][]model.Volume{} // by tag
	for _, disk := range disks {
		if !guarded(disk) || disk.Source.Empty() {
			continue
		}
		v, found := gu.carrier(d.UUID, disk)
		if !found {
			continue
		}
		s.From = Name(gu.Resolver, disk.Source)
		if s.From == model.NameImage(v.Name()) {
			s.From = ""
		}
		carriers[s.Tag()] = append(carriers[s.Tag()], v)
	}
	return gu.serialized(ctx, d.UUID, func() error {
		gu.noteFollowed(d.UUID, s.To)
		for _, tag := range slices.Sorted(maps.Keys(carriers)) {
			gu.remember(d.UUID, append(gu.remembered(d.UUID), carriers[tag]...))
			if err := gu.Retag(ctx, carriers[tag], []string{tag}, nil); err != nil {
				return fmt.Errorf("cannot record the new image on the shared storage: %w", err)
			}
		}
		return nil
	})
}

// blankVolume reports whether a path is a managed volume that is known not to contain an earlier overlay.
func (gu *Guard) blankVolume(ctx context.Context, path string) bool {
	source := domain.Source{Path: path, Format: "qcow2"}
	if _, managed, err := gu.locate(ctx, source); err != nil || !managed {
		return false
	}
	return gu.Blank(ctx, source)
}

// carrier returns the volume that stores the switches of a disk. Every start with that disk reads its tags: it is the
// highest volume of the chain that belongs to the guest, or else the guest's record.
func (gu *Guard) carrier(uuid string, disk domain.Disk) (best model.Volume, found bool) {
	belowAll := len(disk.Backing) + 1
	bestDepth := belowAll + 1
	for _, h := range gu.Holds.HoldsBy(uuid) {
		v := gu.Resolver.Catalog.Latest(h.Target())
		depth := gu.Depth(disk, model.NameImage(h.Name))
		if h.IsRecord() {
			depth = belowAll
		}
		taggable := !v.Template() && gu.Settings().Scope(v.VG) && gu.Resolver.Scope.CheckMutable(v.VG) == nil
		if taggable && depth >= 0 && depth < bestDepth {
			best = v
			bestDepth = depth
		}
	}
	return best, bestDepth <= belowAll
}

// remember notes the volumes that store switches of a guest, because a cached listing can predate their tags.
func (gu *Guard) remember(uuid string, carriers []model.Volume) {
	gu.mu.Lock()
	defer gu.mu.Unlock()
	if len(carriers) == 0 {
		delete(gu.announced, uuid)
		return
	}
	if gu.announced == nil {
		gu.announced = map[string][]model.Volume{}
	}
	gu.announced[uuid] = carriers
}

func (gu *Guard) remembered(uuid string) []model.Volume {
	gu.mu.Lock()
	defer gu.mu.Unlock()
	return slices.Clone(gu.announced[uuid])
}
