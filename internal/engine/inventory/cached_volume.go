package inventory

import "virtlvm/internal/base/model"

// LastListed returns a volume with the tags of the most recent listing, or false if that lacks it.
func (ct *Catalog) LastListed(v model.Volume) (model.Volume, bool) {
	inv := ct.cached(v.VG)
	if inv == nil {
		return v, false
	}
	listed := inv.ByName[v.LV]
	return listed, listed.ID == v.ID
}
