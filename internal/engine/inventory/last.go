package inventory

import (
	"slices"
	"strings"

	"virtlvm/internal/base/model"
)

// The methods of this file do no I/O. They answer from the last listings, which any host may have outdated.

// cached returns the last listing of a VG, or nil.
func (ct *Catalog) cached(vg string) *Listing {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	return ct.listed[vg]
}

// LastListing returns the last listing of a VG. It is empty if there is none.
func (ct *Catalog) LastListing(vg string) *Listing {
	if inv := ct.cached(vg); inv != nil {
		return inv
	}
	return &Listing{VG: vg}
}

// LastListed returns a volume as the last listing has it, or false if that lacks it.
func (ct *Catalog) LastListed(v model.Volume) (model.Volume, bool) {
	inv := ct.cached(v.VG)
	if inv == nil {
		return v, false
	}
	listed := inv.ByName[v.LV]
	return listed, listed.ID == v.ID
}

// Latest returns a volume as the last listing has it, or unchanged if it is not there.
func (ct *Catalog) Latest(v model.Volume) model.Volume {
	if latest, isListed := ct.LastListed(v); isListed {
		return latest
	}
	return v
}

// AsLastListed reports whether the last listing has a volume with the same tags.
func (ct *Catalog) AsLastListed(v model.Volume) bool {
	latest, isListed := ct.LastListed(v)
	return isListed && slices.Equal(latest.Tags, v.Tags)
}

// CachedWhere returns the matching volumes of the last listings, sorted by name.
func (ct *Catalog) CachedWhere(matches func(model.Volume) bool) (all []model.Volume) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for _, inv := range ct.listed {
		for _, v := range inv.sorted {
			if matches(v) {
				all = append(all, v)
			}
		}
	}
	slices.SortFunc(all, func(a, b model.Volume) int { return strings.Compare(a.Name(), b.Name()) })
	return all
}

// CachedLocks returns the volumes that own the locks of vols, as far as the last listing contains them.
func (ct *Catalog) CachedLocks(vg string, vols []model.Volume) (owners []model.Volume) {
	locks := map[string]bool{}
	for _, v := range vols {
		locks[v.LockLV] = true
	}
	for _, v := range ct.LastListing(vg).sorted {
		if locks[v.ID.LV] && v.HasLock() {
			owners = append(owners, v)
		}
	}
	return owners
}
