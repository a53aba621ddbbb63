package inventory

import (
	"context"
	"iter"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
)

// CachedRecord returns the record of a registered guest according to the latest listings.
func (ct *Catalog) CachedRecord(uuid string) (record model.Volume, found bool) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for _, inv := range ct.listed {
		v := inv.ByName[model.RecordLV(uuid)]
		isInForce := v.HasTag(model.TagRegistered) && !ct.displaced(v)
		outranks := !found || record.Retired() || v.CopyOf(record)
		if isInForce && outranks {
			record = v
			found = true
		}
	}
	return record, found
}

// Displaced reports whether a volume is a lost record that another has replaced, according to the latest listings.
func (ct *Catalog) Displaced(v model.Volume) bool {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	return ct.displaced(v)
}

func (ct *Catalog) displaced(v model.Volume) bool { return isDisplaced(v, maps.Values(ct.listed)) }

func isDisplaced(v model.Volume, listings iter.Seq[*Listing]) bool {
	for inv := range listings {
		if inv.VG != v.VG && inv.ByName[v.LV].Displaces(v) {
			return true
		}
	}
	return false
}

// CachedRenewals returns the records that have replaced lost ones, according to the latest listings.
func (ct *Catalog) CachedRenewals() []model.Volume {
	return slices.DeleteFunc(ct.CachedTagged(model.TagShared), func(v model.Volume) bool { return v.Renewal() == 0 || v.Retired() })
}

// MovedRecord looks for the record of a registered guest that is no longer in a VG.
func (ct *Catalog) MovedRecord(ctx context.Context, uuid, from string) (_ model.Volume, found bool, _ error) {
	name := model.RecordLV(uuid)
	all, err := ct.ManagedWhere(ctx, func(v model.Volume) bool { return v.LV == name })
	for _, v := range all {
		isCurrentRecord := v.HasTag(model.TagRegistered) && !v.Retired()
		if isCurrentRecord && v.VG != from {
			return v, true, nil
		}
	}
	return model.Volume{}, false, err
}

// CachedTagged returns the volumes that have a tag according to the latest listings.
func (ct *Catalog) CachedTagged(tag string) (all []model.Volume) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for _, inv := range ct.listed {
		for _, v := range inv.sorted {
			if v.HasTag(tag) && !ct.displaced(v) {
				all = append(all, v)
			}
		}
	}
	return all
}

// CachedHasTag reports whether a volume with an LV name has a tag in the last listing of any VG.
func (ct *Catalog) CachedHasTag(lv, tag string) bool {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for _, inv := range ct.listed {
		if inv.ByName[lv].HasTag(tag) {
			return true
		}
	}
	return false
}

// ForgetRecord removes a guest's record from the last listing of a VG, because the VG or the guest is gone.
func (ct *Catalog) ForgetRecord(vg, uuid string) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	if inv := ct.listed[vg]; inv != nil {
		header := *inv
		header.version = "" // the next List reads the VG
		isRecord := func(v model.Volume) bool { return v.LV == model.RecordLV(uuid) }
		ct.listed[vg] = newListing(header, slices.DeleteFunc(inv.volumes(), isRecord))
	}
}

// Record returns the record of a registered guest as a further image to hold, and nothing for other guests. located
// are the guest's images; their VGs have just been listed, so a record beside them costs no read.
//
// The record has the role of a job target: exclusive, but neither a disk nor retained when the guest stops.
func (rs *Resolver) Record(ctx context.Context, uuid string, located []Image) ([]Image, error) {
	v, _ := rs.Catalog.CachedRecord(uuid)
	vg := v.VG
	if vg == "" {
		vg = rs.RecordVG(uuid)
	}
	if vg == "" || !rs.Settings().Scope(vg) {
		return nil, nil
	}
	im := Image{Found: domain.Found{LV: true, Ref: domain.Ref{VG: vg, LV: model.RecordLV(uuid)}}, Disk: "record", Managed: true}
	inv := rs.Catalog.cached(vg)
	if !slices.ContainsFunc(located, func(o Image) bool { return o.Managed && o.Ref.VG == vg }) {
		var err error
		if inv, err = rs.Catalog.List(ctx, vg); err != nil {
			return nil, err
		}
	}
	if v = (model.Volume{}); inv != nil && !rs.Catalog.Displaced(inv.ByName[im.Ref.LV]) {
		v = inv.ByName[im.Ref.LV]
	}
	if !v.HasTag(model.TagRegistered) || v.Retired() {
		if moved, found, err := rs.Catalog.MovedRecord(ctx, uuid, vg); err != nil {
			return nil, err
		} else if found {
			v, im.Ref.VG = moved, moved.VG
		}
	}
	if inv == nil && v.VG == "" {
		return nil, api.Errorf(api.KindLocking, "the guest is registered in volume group %s, which was not found on this host; "+
			"check its storage paths or, if it is lost, restore the guest with %s, or run %s",
			vg, message.Restore(uuid), api.Advise("virtlvm guest unregister %s", uuid))
	}
	if !v.HasTag(model.TagRegistered) {
		return nil, nil
	}
	im.Need = model.Need{Volume: v, Role: model.RoleMirror, Disk: im.Disk}
	return []Image{im}, nil
}
