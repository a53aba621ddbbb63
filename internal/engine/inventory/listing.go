package inventory

import (
	"maps"
	"slices"
	"sync/atomic"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

// Listing contains the volumes of one version of a VG. It is immutable.
type Listing struct {
	VG       string
	ByName   map[string]model.Volume // by LV name
	Unlocked bool                    // LVM could not lock the VG, so the listing may be out of date
	Holder   string                  // describes the other host that has kept the lock, if that is the reason
	Sequence int64                   // of the VG's metadata; 0 if it is unknown

	lockType   string
	version    vgread.Version    // empty if the listing cannot be recognized as current
	sorted     []model.Volume    // those of ByName, by name
	snapshotOf map[string]string // the name of an LVM snapshot, by the LV name of its origin
	dataStarts map[string]int64  // pe_start by device, as far as the source has it
	placement  *atomic.Pointer[lvm.Placement]
}

// newListing completes a listing that has all fields but its volumes.
func newListing(header Listing, vols []model.Volume) *Listing {
	inv := &header
	inv.placement = new(atomic.Pointer[lvm.Placement])
	inv.snapshotOf = map[string]string{}
	inv.ByName = make(map[string]model.Volume, len(vols))
	for _, v := range vols {
		inv.ByName[v.LV] = v
	}

	inv.sorted = make([]model.Volume, 0, len(inv.ByName))
	for _, name := range slices.Sorted(maps.Keys(inv.ByName)) {
		v := inv.withLock(inv.ByName[name])
		inv.ByName[name] = v
		inv.sorted = append(inv.sorted, v)
		if v.Origin != "" {
			inv.snapshotOf[v.Origin] = v.Name()
		}
	}
	return inv
}

// withLock names the lock of a volume. A thin volume is protected by its pool's lock, a snapshot by its origin's.
func (inv *Listing) withLock(v model.Volume) model.Volume {
	v.LockLV = v.ID.LV
	for _, other := range []string{v.Pool, v.Origin} {
		if owner, found := inv.ByName[other]; found && !v.HasLock() {
			v.ShareLockOf(owner)
		}
	}
	return v
}

// isCurrent reports whether a listing, which may be nil, is that of a version.
func (inv *Listing) isCurrent(now vgread.Version) bool {
	return inv != nil && now != "" && inv.version == now
}

func (inv *Listing) volumes() []model.Volume { return slices.Clone(inv.sorted) }

// Unshareable returns why a volume cannot be active on two hosts, if so (measured with LVM 2.03.31; later versions
// refuse writecache).
func (inv *Listing) Unshareable(v model.Volume) string {
	switch v.SegType {
	case "linear", "striped":
	default:
		return "of type " + v.SegType
	}
	if v.Moving { // both hosts would copy to the same extents
		return "being moved by pvmove (try again when pvmove has finished)"
	}
	if v.Origin != "" {
		return "a snapshot"
	}
	if snapshot, found := inv.snapshotOf[v.LV]; found {
		return "the origin of snapshot " + snapshot
	}
	return ""
}
