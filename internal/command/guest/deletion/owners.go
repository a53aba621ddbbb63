package deletion

import (
	"slices"

	"virtlvm/internal/base/model"
)

// scope is what the request says about the guest's volumes.
type scope struct {
	Keep  bool     `json:"keep,omitempty"`
	Disks []string `json:"disks,omitempty"` // see api.GuestDeleteArgs
}

// Reasons to keep a disk that do not apply if the request selects it.
const (
	staysDetached     = "it was detached"
	staysDetachedLive = "it was detached from the running guest"
	staysOutside      = "it is detached, and in no snapshot"
)

// isDetached reports whether an image stays only because it has left the guest.
func (im image) isDetached() bool {
	return slices.Contains([]string{staysDetached, staysDetachedLive, staysOutside}, im.Stays)
}

// isKeptOnPurpose reports whether an image that stays would have gone with the guest, had the administrator not set it aside.
func (im image) isKeptOnPurpose() bool {
	mayBeDetached := im.isDetached() || im.Lacked
	return im.Own || im.Spared || mayBeDetached
}

// addSelected adds all volumes of the disks that the request selects, provided that something connects them with the guest.
func (inv *collection) addSelected(disks model.Disks, selected []string) {
	for _, id := range selected {
		volumes := disks.Volumes(id)
		isConnected := func(v model.Volume) bool { return inv.index(v.Name()) >= 0 || disks.Of(v).Owner == inv.uuid }
		if !slices.ContainsFunc(volumes, isConnected) {
			continue
		}
		ambiguous := len(disks.Current(id)) > 1
		for _, v := range volumes {
			wasOutdated := v.HasTag(model.TagLeftover+inv.uuid) || v.HasTag(model.TagReplaced+inv.uuid)
			if ambiguous && wasOutdated && v.Current() { // an administrator has made it usable again
				continue
			}
			inv.add(image{Name: v.Name(), What: "volume of a selected disk"})
			im := &inv.images[inv.index(v.Name())]
			if im.isDetached() {
				im.What = "detached disk"
				im.Stays = ""
			}
		}
	}
}

// addOwned lists the guest's disks that nothing else connects with it, as after 'virsh detach-disk'.
func (inv *collection) addOwned(disks model.Disks, all []model.Volume) {
	for _, v := range all {
		if disks.Of(v).Owner == inv.uuid && inv.index(v.Name()) < 0 {
			inv.add(image{Name: v.Name(), Stays: staysDetached})
		}
	}
}

// spare keeps the volumes of the disks that are not the guest's, or that the request does not select.
func (inv *collection) spare(disks model.Disks, selected []string) {
	for i := range inv.images {
		im := &inv.images[i]
		v := inv.volumes[im.Name]
		d := disks.Of(v)
		goesWithLastUser := v.HasTag(model.TagMedium) && d.Owner != model.DiskIndependent
		if im.Stays != "" || goesWithLastUser || inv.isMarked(im.Name) {
			continue
		}
		isSelected := slices.Contains(selected, d.ID)
		// Nothing is left of its disk, or the move or restore was that of a release without identities.
		orphan := v.Leftover(inv.uuid) != "" && len(disks.Current(d.ID)) == 0
		switch {
		case d.Owner == model.DiskIndependent:
			im.Stays = "it is an independent disk"
		case d.Owner == model.DiskUnknown:
			im.Stays = "its owner is unknown"
		case d.Foreign(inv.uuid):
			im.Stays = "it belongs to guest " + d.Owner
		case !isSelected && disks.LeftByOther(v, inv.uuid):
			im.Stays = "it was kept from another guest"
		case len(selected) > 0 && !isSelected && !orphan:
			im.Stays = "it is not one of the selected disks"
		}
		im.Spared = im.Stays != ""
	}
}
