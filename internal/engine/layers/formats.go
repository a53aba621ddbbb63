package layers

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// checkFormats refuses a disk with a managed volume if QEMU would guess the format of one of its images, and thereby open
// others that the guest does not hold. held are the images that were found through declared formats.
func (li *Links) checkFormats(ctx context.Context, disk domain.Disk, held []inventory.Image) (err error) {
	switch {
	case !slices.ContainsFunc(held, func(im inventory.Image) bool { return im.Managed }):
	case disk.Device == domain.DeviceQEMUArg && disk.Source.Format == "":
		err = li.NewScanner().CheckRaw(ctx, disk.Source.Path)
	case len(held) > len(disk.Images()): // headers continue the chain
		_, err = li.NewScanner().DiskChain(ctx, disk)
	}
	if undeclared, ok := errors.AsType[*storage.UndeclaredError](err); ok && undeclared.Refers {
		return api.Errorf(api.KindUnsupported, "disk %s may depend on images that are not locked: %v", disk.Target, undeclared)
	}
	return nil // QEMU reports an unreadable image
}
