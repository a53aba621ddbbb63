package migration

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// Both hosts check the cache mode. Only the source knows the mode with which the guest runs, because the migration may bring
// another definition. Only the destination knows which disks a migration with storage leaves where they are.

// admitCacheModes refuses a migration that copies no disk if the guest has one that ignores flushes.
func (src *Source) admitCacheModes(g running.Guest) error {
	if g.Job.Flags&flagsCopyDisks != 0 {
		return nil
	}
	doc, err := src.Tracker.ReadStatus(g)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(doc.Domain.Disks, domain.Disk.IgnoresFlushes); i >= 0 {
		return api.NewError(api.KindUnsupported, doc.Domain.Disks[i].FlushesIgnored())
	}
	return nil
}

// checkCacheModes refuses to take over a volume whose disk ignores flushes. images are the top images of d.
func checkCacheModes(d *domain.Domain, images []inventory.Image, arrival Arrival) error {
	for _, disk := range d.Disks {
		isHandedOver := slices.ContainsFunc(images, func(im inventory.Image) bool {
			return im.Disk == disk.Target && im.Managed && !arrival.provides(im)
		})
		if isHandedOver && disk.IgnoresFlushes() {
			return api.NewError(api.KindUnsupported, disk.FlushesIgnored())
		}
	}
	return nil
}
