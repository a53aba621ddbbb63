package layers

import (
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// A tag calls a file outdated by its name, which a later snapshot can use again. While the guest runs, the gate asks for that
// file. After a snapshot of a stopped guest, the new file is recognized by being empty: the guest then sees only the image below.

func isEmptyOverlay(rs *inventory.Resolver, source domain.Source) bool {
	resolver := rs.Disks.Resolver
	located, err := resolver.Locate(source)
	return err == nil && source.Format == storage.Qcow2 && storage.IsEmptyOverlay(resolver.Root+located.Path)
}

// showsCurrentImage reports whether the top of a disk consists of empty overlays above an image that could be the top itself.
func (s Start) showsCurrentImage(rs *inventory.Resolver, disk string, outdated []model.OutdatedImage) bool {
	chain := slices.DeleteFunc(slices.Clone(s.Images), func(im inventory.Image) bool { return im.Disk != disk })
	for _, im := range chain {
		if im.Managed {
			v := rs.Catalog.Latest(im.Need.Volume)
			return !v.Retired() && !v.Template() && !v.HasSwitchOf(s.UUID) && !isAmong(outdated, Name(rs, im.Source))
		}
		if !isAmong(outdated, Name(rs, im.Source)) {
			return true
		}
		if !isEmptyOverlay(rs, im.Source) {
			return false
		}
	}
	return !s.Complete
}

func isAmong(outdated []model.OutdatedImage, name model.ImageName) bool {
	return slices.ContainsFunc(outdated, func(o model.OutdatedImage) bool { return o.Image == name })
}

// reviveOverlay returns the edits for a reused name, if a snapshot of a stopped guest has just frozen a top volume.
func (gu *Guard) reviveOverlay(c change, chain []layer) (all []edit) {
	if c.live || !isEmptyOverlay(gu.Resolver, c.disk.Source) {
		return nil
	}
	for _, l := range chain {
		wasTop := func(h model.Hold) bool { return h.Volume == l.ID && h.Position.Top }
		if l.depth == 1 && !l.Retired() && slices.ContainsFunc(c.holds, wasTop) {
			all = append(all, edit{volume: l.Volume, del: gu.revived(c.guest, l.Volume)})
		}
	}
	return all
}
