package inventory

import (
	"slices"
	"strings"

	"virtlvm/internal/base/model"
)

// CachedWhere returns the matching volumes of the latest listings, sorted by name.
func (ct *Catalog) CachedWhere(matches func(model.Volume) bool) (all []model.Volume) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for _, inv := range ct.listed {
		for _, v := range inv.ByName {
			if matches(v) {
				all = append(all, v)
			}
		}
	}
	slices.SortFunc(all, func(a, b model.Volume) int { return strings.Compare(a.Name(), b.Name()) })
	return all
}

// Latest returns a volume as the latest listing has it, or unchanged if it is not there.
func (ct *Catalog) Latest(v model.Volume) model.Volume {
	if inv := ct.cached(v.VG); inv != nil && inv.ByName[v.LV].ID == v.ID {
		return inv.ByName[v.LV]
	}
	return v
}
