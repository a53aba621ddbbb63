package move

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// keepSeedRaw makes the copy of a cloud-init seed raw, whatever the request says about formats. Only then can its content be changed.
func (k mover) keepSeedRaw(disk *moveDisk, content storage.Volume) error {
	if content.Image.Encrypted() || len(content.Backing) > 0 {
		return nil
	}
	for _, use := range content.Uses {
		if use.Part != api.PartDisk || use.Host != k.Host {
			continue
		}
		dom, err := k.Local().Definition("", use.UUID)
		if err != nil {
			return err
		}
		isSeed := func(d domain.Disk) bool { return d.Target == use.Target && d.Serial == seed.Serial }
		if dom != nil && slices.ContainsFunc(dom.Disks, isSeed) {
			disk.isSeed = true
			disk.ToFormat = storage.Raw
		}
	}
	return nil
}

// isSeedToConvert reports whether a disk is a seed in another format than raw, which may therefore be copied within its VG.
func (d guestDisk) isSeedToConvert() bool {
	return d.Serial == seed.Serial && guestdisk.FormatOf(d.Source) != storage.Raw
}

// thins reports whether the request makes a disk thin.
func (p movePlan) thins(disk moveDisk) bool { return p.Thin && !disk.isSeed }
