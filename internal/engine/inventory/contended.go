package inventory

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lvm"
)

// noteLock follows a report on a VG. It returns the description of the host that has kept the lock, or "" if none has.
func (ct *Catalog) noteLock(ctx context.Context, vg string, contended bool) string {
	if !contended {
		ct.Contention.Clear(vg)
		return ""
	}
	if holder := ct.Contention.Report(ctx, vg); holder != "" {
		return holder
	}
	return "another host has held the lock of volume group " + vg + " for too long; try again"
}

// noteLocks is noteLock for a report on all VGs, which has ended with err.
func (ct *Catalog) noteLocks(ctx context.Context, vgs []lvm.VG, err error) error {
	if err == nil {
		ct.Contention.ReportOnly(ctx, slices.DeleteFunc(slices.Clone(vgs), func(vg lvm.VG) bool { return !vg.Contended }))
	}
	if !lvm.MayBeContended(err) {
		return err
	}
	for _, vg := range ct.Scope.KnownVGs() {
		if holder := ct.Contention.Report(ctx, vg); holder != "" {
			return lvm.WithHolder(err, holder)
		}
	}
	return err
}

// CheckUncontended refuses to activate images whose VG could not be locked just now. Their tags may be out of date, and
// lvchange would only wait for the same lock again.
func (rs *Resolver) CheckUncontended(images []Image) error {
	for _, im := range images {
		holder := rs.Catalog.LastListing(im.Need.Volume.VG).Holder
		if !im.Managed || holder == "" {
			continue
		}
		devices, err := rs.LVM.Devices()
		if _, active := devices[im.Need.Volume.ID.DMUUID()]; err != nil || !active {
			return api.NewError(api.KindLocking, holder)
		}
	}
	return nil
}
