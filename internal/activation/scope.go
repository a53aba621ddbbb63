package activation

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/domain"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
)

// inManagedVG reports whether a reference is in a managed VG, according to LVM's most recent report.
func (m *Manager) inManagedVG(ref domain.Ref) bool {
	if ref.VG != "" {
		return m.isOurs(ref.VG)
	}
	if named, err := m.named(ref); err == nil {
		return m.isOurs(named.VG)
	}
	m.mu.Lock()
	known := m.known
	m.mu.Unlock()
	return known == nil || slices.ContainsFunc(known, func(vg lvm.VG) bool {
		return strings.HasPrefix(ref.DMUUID, model.VolumeID{VG: vg.UUID}.DMUUID()) && m.isOurs(vg.Name)
	})
}

// knownLocal reports whether LVM last listed a VG without a lock manager, and claims are not configured for it.
func (m *Manager) knownLocal(vg string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lockTypes[vg] == "none" && len(m.Settings().Claims[vg]) == 0
}

// mayBeManaged reports whether an image that could not be resolved could be a managed volume. Any other unresolved
// image is left to libvirt.
func (m *Manager) mayBeManaged(ctx context.Context, f domain.Found) bool {
	ref, candidate := domain.Candidate(f.Err)
	switch {
	case !candidate:
		return false
	case ref.VG != "":
		if !m.Settings().Scope(ref.VG) || m.knownLocal(ref.VG) {
			return false
		}
		_, err := m.inventory(ctx, ref.VG) // the VG may be new
		return err != nil || m.isOurs(ref.VG)
	case ref.DMUUID != "":
		return m.inManagedVG(ref)
	case ref.LV != "":
		// The pool is unknown. If libvirt does know it, QEMU can still only open an active volume.
		return m.mayBeActive(ref)
	}
	return !f.Droppable
}

// mayBeActive reports whether a device of a managed VG could match a reference.
func (m *Manager) mayBeActive(ref domain.Ref) bool {
	devices, err := m.LVM.Devices()
	for _, d := range devices {
		if vg, lv, ok := lvm.SplitMapperName(d.Name); ok && ref.Matches(vg, lv, d.UUID) && m.isOurs(vg) {
			return true
		}
	}
	return err != nil
}

// usesManaged reports whether any image of a guest could be on a managed volume.
func (m *Manager) usesManaged(ctx context.Context, d *domain.Domain) bool {
	for walks := m.walks(d); ; {
		found, err := m.next(ctx, walks)
		if err != nil || slices.ContainsFunc(found, func(im located) bool { return im.managed }) {
			return true
		}
		if len(found) == 0 {
			return false
		}
	}
}
