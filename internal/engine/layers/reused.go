package layers

import (
	"context"
	"os"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// A tag calls a file outdated by its name, which a later snapshot can use again. While the guest runs, the gate asks for that
// file. After a snapshot of a stopped guest, the new file is recognized by being recent and empty: the guest then sees only the
// image below, which is retired as the snapshot would have done.

// filePath returns the path of a source, or "".
func filePath(rs *inventory.Resolver, source domain.Source) string {
	located, err := rs.Disks.Resolver.Locate(source)
	if err != nil {
		return ""
	}
	return rs.Disks.Resolver.Root + located.Path
}

func isEmptyOverlay(rs *inventory.Resolver, source domain.Source) bool {
	return source.Format == storage.Qcow2 && storage.IsEmptyOverlay(filePath(rs, source))
}

// isNewOverlay reports whether a file is an empty overlay that was created after the guest last ran on this host.
func (s Start) isNewOverlay(rs *inventory.Resolver, source domain.Source) bool {
	if s.LastRun == nil || !isEmptyOverlay(rs, source) {
		return false
	}
	lastRun := s.LastRun()
	info, err := os.Stat(filePath(rs, source))
	return err == nil && !lastRun.IsZero() && info.ModTime().After(lastRun)
}

// currentBelow returns the image below the new overlays of a disk whose top is called outdated, if it could be the top itself.
// While the chain is incomplete, that can be the zero image.
func (s Start) currentBelow(rs *inventory.Resolver, disk string, outdated []model.OutdatedImage) (below inventory.Image, isCurrent bool) {
	for _, im := range s.Images {
		if im.Disk != disk {
			continue
		}
		isOutdated := isAmong(outdated, Name(rs, im.Source))
		if im.Managed {
			v := rs.Catalog.Latest(im.Need.Volume)
			wasLeft := isOutdated || v.Retired() || v.HasSwitchOf(s.UUID)
			return im, !wasLeft && !v.Template()
		}
		if !isOutdated {
			return im, true
		}
		if !s.isNewOverlay(rs, im.Source) {
			return im, false
		}
	}
	return inventory.Image{}, !s.Complete
}

// RetireBelowReused follows CheckStart. For each new overlay that it has accepted, it retires the image below, and then the tag.
func (gu *Guard) RetireBelowReused(ctx context.Context, d *domain.Domain, s Start) error {
	var outdated []model.OutdatedImage
	carriers := map[model.OutdatedImage]model.Volume{}
	for _, im := range s.Images {
		if !im.Managed {
			continue
		}
		v := gu.Resolver.Catalog.Latest(im.Need.Volume)
		for _, o := range v.OutdatedImages(s.UUID) {
			outdated = append(outdated, o)
			carriers[o] = v
		}
	}

	for _, o := range outdated {
		if !s.writes(gu.Resolver, o.Image, o.Disk) {
			continue
		}
		below, isCurrent := s.currentBelow(gu.Resolver, o.Disk, outdated)
		if !isCurrent {
			continue // a revert
		}
		retire := edit{volume: below.Need.Volume, add: model.FrozenTags()}
		if !below.Managed {
			retire = gu.outdate(d, domain.Disk{Target: o.Disk}, carriers[o], Name(gu.Resolver, below.Source))
		}
		if err := gu.apply(ctx, d, retire); err != nil {
			return err
		}
		if err := gu.apply(ctx, d, edit{volume: carriers[o], del: []string{o.Tag()}}); err != nil {
			return err
		}
	}
	return nil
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
