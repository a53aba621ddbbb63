package inventory

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
)

// cached returns the most recent listing of a VG, or nil.
func (ct *Catalog) cached(vg string) *Listing {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	return ct.listed[vg]
}

// keepLeases remembers what LVM has listed, and where the leases of a VG lie; see leasesAt.
func (ct *Catalog) keepLeases(inv *Listing) {
	at := make(map[string]int64, len(inv.ByName))
	for _, v := range inv.ByName {
		if v.LeaseOffset > 0 {
			at[v.LockLV] = v.LeaseOffset
		}
	}
	ct.mu.Lock()
	defer ct.mu.Unlock()
	ct.offsets[inv.VG], ct.listed[inv.VG] = at, inv
}

// LeasesAt are the byte offsets of the leases of volumes as LVM has said last, by the uuid of
// the volume whose lock it is; those that it has not named are missing.
func (ct *Catalog) LeasesAt(vg string, vols []model.Volume) map[string]int64 {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	offsets := map[string]int64{}
	for _, v := range vols {
		if at, known := ct.offsets[vg][v.LockLV]; known {
			offsets[v.LockLV] = at
		}
	}
	return offsets
}

// listings keeps what one adoption has read, which asks disk by disk and guest by guest.
type listings map[string]*Listing

type listingsKey struct{}

// WithCache lets everything under ctx read each VG once, unless it misses a volume.
// Not for what runs side by side.
func WithCache(ctx context.Context) context.Context {
	return context.WithValue(ctx, listingsKey{}, listings{})
}

// ListFor is the inventory of a VG in which to find the volumes of images.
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

// cacheEntry is what LVM has said of a VG, and the devices it had then.
type cacheEntry struct {
	inv     *Listing
	devices []string // see devicesOf
}

// devicesOf are the devices of a VG, as dm uuids and names, sorted.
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

// remember keeps what LVM has just said of a VG; devices are those from before it was asked.
func (ct *Catalog) remember(inv *Listing, devices map[string]lvm.Device) {
	if inv == nil || inv.Unlocked {
		return
	}
	for _, v := range inv.ByName {
		ct.mu.Lock()
		ct.memory[inv.VG] = cacheEntry{inv, devicesOf(v.ID.VG, devices)}
		ct.mu.Unlock()
		return
	}
}

// recall is what LVM has said of a VG while it had the devices that it has now; nil: nothing.
func (ct *Catalog) recall(vg, uuid string, devices map[string]lvm.Device) *Listing {
	ct.mu.Lock()
	known, ok := ct.memory[vg]
	ct.mu.Unlock()
	if ok && slices.Equal(known.devices, devicesOf(uuid, devices)) {
		return known.inv
	}
	return nil
}

// ListIfChanged is the inventory of a VG, read anew only if its devices have changed.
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

// PreloadHeld lets everything under ctx, which is withInventories, use what is remembered of the
// VGs in which a guest has holds: of their volumes that are active here. Where a lock is held
// here nobody elsewhere can change, rename or remove its volume; see obstacles.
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
