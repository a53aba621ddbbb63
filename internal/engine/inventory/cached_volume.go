package inventory

import (
	"slices"

	"virtlvm/internal/base/model"
)

// LastListed returns a volume with the tags of the most recent listing, or false if that lacks it.
func (ct *Catalog) LastListed(v model.Volume) (model.Volume, bool) {
	inv := ct.cached(v.VG)
	if inv == nil {
		return v, false
	}
	listed := inv.ByName[v.LV]
	return listed, listed.ID == v.ID
}

// AsLastListed reports whether the most recent listing has a volume with the same tags.
func (ct *Catalog) AsLastListed(v model.Volume) bool {
	latest, listed := ct.LastListed(v)
	return listed && slices.Equal(latest.Tags, v.Tags)
}
