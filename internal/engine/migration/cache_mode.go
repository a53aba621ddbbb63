package migration

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// Both hosts check the cache mode. Only the source knows the mode with which the guest runs, because the migration may bring another
// definition. Only the destination knows which disks a migration with storage leaves where they are.

// admitCacheModes refuses a migration that copies no disk if the guest has one that ignores flushes. For any other, it returns
// the targets of such disks.
func (src *Source) admitCacheModes(g running.Guest) (ignoreFlushes []string, _ error) {
	doc, err := src.Tracker.ReadStatus(g)
	if err != nil {
		return nil, err
	}
	for _, disk := range doc.Domain.Disks {
		if !disk.IgnoresFlushes() {
			continue
		}
		if g.Job.Flags&flagsCopyDisks == 0 {
			return nil, refuseCacheMode(disk)
		}
		ignoreFlushes = append(ignoreFlushes, disk.Target)
	}
	return ignoreFlushes, nil
}

// checkCacheModes refuses to take over a volume whose disk ignores flushes. images are the top images of d.
func checkCacheModes(d *domain.Domain, images []inventory.Image, arrival Arrival, shared api.LendAnswer) error {
	for _, disk := range d.Disks {
		isHandedOver := slices.ContainsFunc(images, func(im inventory.Image) bool {
			return im.Disk == disk.Target && im.Managed && !arrival.provides(im)
		})
		ignoresFlushes := disk.IgnoresFlushes() || slices.Contains(shared.IgnoreFlushes, disk.Target)
		if isHandedOver && ignoresFlushes {
			return refuseCacheMode(disk)
		}
	}
	return nil
}

// CheckShareableDisks is checkCacheModes for the started hook. A guest without an exclusive lock arrives without a request to its
// source, so only its job shows that the migration is live.
func (dst *Destination) CheckShareableDisks(d *domain.Domain) error {
	i := slices.IndexFunc(d.Disks, func(disk domain.Disk) bool { return disk.Role == model.RoleShareable && disk.IgnoresFlushes() })
	if i < 0 || len(dst.Holds.HoldsBy(d.UUID)) == 0 {
		return nil
	}
	snap, err := dst.Guests.Observe()
	if err != nil {
		return err
	}
	if snap.ByUUID[d.UUID].Job.Async == running.JobIn {
		return refuseCacheMode(d.Disks[i])
	}
	return nil
}

func refuseCacheMode(disk domain.Disk) error {
	return api.NewError(api.KindUnsupported, disk.FlushesIgnored())
}
