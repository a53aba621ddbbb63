package inventory

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lvm"
)

// inManagedVG reports whether a reference is in a managed VG, according to LVM's most recent report.
func (rs *Resolver) inManagedVG(ref domain.Ref) bool {
	if ref.VG != "" {
		return rs.Scope.IsManaged(ref.VG)
	}
	if named, err := rs.WithNames(ref); err == nil {
		return rs.Scope.IsManaged(named.VG)
	}
	known := rs.Scope.VGs()
	return known == nil || slices.ContainsFunc(known, func(vg lvm.VG) bool {
		return strings.HasPrefix(ref.DMUUID, model.VolumeID{VG: vg.UUID}.DMUUID()) && rs.Scope.IsManaged(vg.Name)
	})
}

// mayBeManaged reports whether an image that could not be resolved could be a managed volume. Any other unresolved
// image is left to libvirt.
func (rs *Resolver) mayBeManaged(ctx context.Context, f domain.Found) bool {
	ref, candidate := domain.Candidate(f.Err)
	switch {
	case !candidate:
		return false
	case ref.VG != "":
		if !rs.Settings().Scope(ref.VG) || rs.Scope.KnownLocal(ref.VG) {
			return false
		}
		_, err := rs.Catalog.List(ctx, ref.VG) // the VG may be new
		return err != nil || rs.Scope.IsManaged(ref.VG)
	case ref.DMUUID != "":
		return rs.inManagedVG(ref)
	case ref.LV != "":
		// The pool is unknown. If libvirt does know it, QEMU can still only open an active volume.
		return rs.mayBeActive(ref)
	}
	return !f.Droppable
}

// mayBeActive reports whether a device of a managed VG could match a reference.
func (rs *Resolver) mayBeActive(ref domain.Ref) bool {
	devices, err := rs.LVM.Devices()
	for _, d := range devices {
		if vg, lv, ok := lvm.SplitMapperName(d.Name); ok && ref.Matches(vg, lv, d.UUID) && rs.Scope.IsManaged(vg) {
			return true
		}
	}
	return err != nil
}

// UsesManaged reports whether any image of a guest could be on a managed volume.
func (rs *Resolver) UsesManaged(ctx context.Context, d *domain.Domain) bool {
	for walks := rs.Walks(d); ; {
		found, err := rs.Next(ctx, walks)
		if err != nil || slices.ContainsFunc(found, func(im Image) bool { return im.Managed }) {
			return true
		}
		if len(found) == 0 {
			return false
		}
	}
}
