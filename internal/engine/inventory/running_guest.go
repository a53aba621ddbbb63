package inventory

import (
	"context"
	"slices"

	"virtlvm/internal/san/lvm"
)

// ForRunningGuest returns a Resolver for one goroutine and one loop over the disks of a running guest. It lists each VG only once.
// While a VG cannot be read, the last listing serves for the volumes that are active on this host.
func (rs *Resolver) ForRunningGuest() *Resolver {
	once := *rs
	once.listed = map[string]listResult{}
	return &once
}

type listResult struct {
	inv *Listing
	err error
}

// list returns the listing in which to find some images of a VG.
func (rs *Resolver) list(ctx context.Context, vg string, images []*Image) (*Listing, error) {
	if rs.listed == nil {
		return rs.Catalog.List(ctx, vg)
	}
	result, isListed := rs.listed[vg]
	if !isListed {
		result.inv, result.err = rs.Catalog.List(ctx, vg)
		rs.listed[vg] = result
	}
	if last := rs.Catalog.LastListing(vg); result.err != nil && rs.areActive(last, images) {
		return last, nil
	}
	return result.inv, result.err
}

// areActive reports whether the devices of some images are the volumes that have their names in a listing.
func (rs *Resolver) areActive(inv *Listing, images []*Image) bool {
	devices, err := rs.LVM.Devices()
	if err != nil || inv.Unlocked {
		return false
	}
	return !slices.ContainsFunc(images, func(im *Image) bool {
		v, isListed := inv.ByName[im.Ref.LV]
		return !isListed || devices[v.ID.DMUUID()].Name != lvm.MapperName(v.VG, v.LV)
	})
}
