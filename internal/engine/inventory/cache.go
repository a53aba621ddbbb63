package inventory

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

// cached returns the most recent listing of a VG, or nil.
func (ct *Catalog) cached(vg string) *Listing {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	return ct.listed[vg]
}

// CachedLocks returns the volumes that own the locks of vols, as far as the most recent listing contains them.
func (ct *Catalog) CachedLocks(vg string, vols []model.Volume) (owners []model.Volume) {
	inv := ct.cached(vg)
	if inv == nil {
		return nil
	}
	for _, v := range inv.ByName {
		if v.HasLock() && slices.ContainsFunc(vols, func(o model.Volume) bool { return o.LockLV == v.ID.LV }) {
			owners = append(owners, v)
		}
	}
	return owners
}

// listings caches the VGs that one adoption has read.
type listings map[string]*Listing

type listingsKey struct{}

// WithCache returns a context in which each VG is read once, unless a volume is missing. It is not safe for concurrent
// use.
func WithCache(ctx context.Context) context.Context {
	return context.WithValue(ctx, listingsKey{}, listings{})
}

// ListFor returns a listing in which to find images, from the context's cache if possible.
func (ct *Catalog) ListFor(ctx context.Context, vg string, images []*Image) (*Listing, error) {
	kept, keep := ctx.Value(listingsKey{}).(listings)
	if inv := kept[vg]; inv != nil && !inv.Unlocked && !slices.ContainsFunc(images, func(im *Image) bool { return !inv.knows(im.Ref.LV) }) {
		return inv, nil
	}
	if !keep {
		return ct.List(ctx, vg)
	}
	devices, devErr := ct.LVM.Devices()
	inv, err := ct.List(ctx, vg)
	if err == nil {
		kept[vg] = inv
		if devErr == nil {
			ct.remember(inv, devices)
		}
	}
	return inv, err
}

// cacheEntry is a listing together with the devices that the VG had at the time.
type cacheEntry struct {
	inv     *Listing
	devices []string // see devicesOf
}

// devicesOf returns the sorted UUIDs and names of a VG's devices.
func devicesOf(uuid string, devices map[string]lvm.Device) []string {
	var all []string
	for _, d := range devices {
		if strings.HasPrefix(d.UUID, model.VolumeID{VG: uuid}.DMUUID()) {
			all = append(all, d.UUID+" "+d.Name)
		}
	}
	slices.Sort(all)
	return all
}

// remember caches a listing. devices must have been read before it.
func (ct *Catalog) remember(inv *Listing, devices map[string]lvm.Device) {
	if inv == nil || inv.Unlocked || inv.forDisplay {
		return
	}
	for _, v := range inv.ByName {
		ct.mu.Lock()
		ct.memory[inv.VG] = cacheEntry{inv, devicesOf(v.ID.VG, devices)}
		ct.mu.Unlock()
		return
	}
}

// recall returns the cached listing if the VG's devices are unchanged, or else nil.
func (ct *Catalog) recall(vg, uuid string, devices map[string]lvm.Device) *Listing {
	ct.mu.Lock()
	known, ok := ct.memory[vg]
	ct.mu.Unlock()
	if ok && slices.Equal(known.devices, devicesOf(uuid, devices)) {
		return known.inv
	}
	return nil
}

// ListIfChanged lists a VG, running LVM only if its devices have changed.
func (ct *Catalog) ListIfChanged(ctx context.Context, vg, uuid string, now Observation) (*Listing, error) {
	if inv := ct.recall(vg, uuid, now.Devices); inv != nil {
		return inv, nil
	}
	inv, err := ct.List(ctx, vg)
	if err == nil {
		ct.remember(inv, now.Devices)
	}
	return inv, err
}

// PreloadHeld fills a WithCache context with the cached listings of a guest's VGs. They are valid for locally active
// volumes, which no other host can change.
func (ct *Catalog) PreloadHeld(ctx context.Context, uuid string) {
	kept, _ := ctx.Value(listingsKey{}).(listings)
	devices, err := ct.LVM.Devices()
	if err != nil {
		return
	}
	for _, h := range ct.Holds.HoldsBy(uuid) {
		vg := h.VG()
		if inv := ct.recall(vg, h.Volume.VG, devices); inv != nil && kept[vg] == nil {
			recalled := *inv
			recalled.active = devices
			kept[vg] = &recalled
		}
	}
}
