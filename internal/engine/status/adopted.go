package status

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// identify tells the catalog what the tags of a VG's volumes do not say: which contain qcow2, and which of those are thin.
// It reads only the headers of volumes that a guest on this host or a tag declares as qcow2.
func (rp *Reporter) identify(ctx context.Context, inv *inventory.Listing) {
	implied, written := map[model.VolumeID][]string{}, map[string]bool{}
	for _, disk := range rp.localDisks() {
		for _, im := range disk.Images() {
			if im.Source.Format != storage.Qcow2 || im.Source.Sliced || disk.File {
				continue
			}
			ref, _, _ := rp.Disks.Resolver.Resolve(im.Source) //nolint:errcheck // the start reports an error
			if v, found := inv.ByName[ref.LV]; found && ref.VG == inv.VG {
				implied[v.ID] = []string{model.TagFormat + storage.Qcow2}
				written[v.LV] = written[v.LV] || im.Role == model.RoleWritable
			}
		}
	}
	open := rp.Catalog.Readers(ctx, rp.Disks.Resolver.Root, inv.VG)
	for _, v := range inv.ByName {
		unattached := implied[v.ID] == nil && v.Format() == storage.Qcow2
		if written[v.LV] || unattached {
			implied[v.ID] = append(implied[v.ID], impliedThinTags(v, open(v.LV))...)
		}
	}
	rp.Catalog.Imply(inv.VG, implied)
}

// impliedThinTags returns the tags that the top qcow2 image of a disk lacks if it is larger than its volume.
func impliedThinTags(v model.Volume, read storage.Reader) []string {
	_, incomplete := v.HasTagOf(model.TagIncomplete)
	neverGrows := v.Retired() || v.Template() || incomplete
	if v.Thin() || neverGrows {
		return nil
	}
	start, _ := read(storage.Range{Length: 4096})          //nolint:errcheck // an unreadable image counts as thick
	header, _ := storage.ParseHeader(start, storage.Qcow2) //nolint:errcheck // an invalid image counts as thick
	if !header.Exceeds(v) {
		return nil
	}
	return model.ThinTags(header.Size)
}

// localDisks returns the disks of the guests that are defined or running on this host, as far as they can be read.
func (rp *Reporter) localDisks() (all []domain.Disk) {
	defined, _ := rp.Inspector.Definitions() //nolint:errcheck // the engine reports what is unreadable
	for _, dom := range defined {
		all = append(all, dom.Disks...)
	}
	now, _ := rp.Guests.Observe() //nolint:errcheck // the engine reports what is unreadable
	for _, g := range now.ByUUID {
		if doc, err := rp.Tracker.ReadStatus(g); err == nil {
			all = append(all, doc.Domain.Disks...)
		}
	}
	return all
}
