package journal

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// besidePull are the types that may work on a guest during the block pull of one disk, which can take hours. The pull has the guest as a
// target, which keeps away whatever needs all of its disks. These types need only their own volumes, which are targets too, and
// derive their change of a definition in the guest's turn, as the pull does. A pull switches no image, and needs no pause of the guest.
var besidePull = []string{
	api.KindGuestSet, api.KindGuestAttach, api.KindGuestDetach, api.KindGuestPause, api.KindGuestRegister, api.KindGuestUnregister,
	api.KindHAEnable, api.KindHADisable, api.KindVolumeResize,
}

// Admits reports whether a command lets one of another type have the same target.
func (e Entry) Admits(kind string, target model.Target) bool {
	underWay := []model.CommandState{model.StateCreated, model.StateStarted, model.StateProcessing, model.StateBackend}
	isPulling := e.Kind == api.KindVolumeFlatten && slices.Contains(underWay, e.State)
	isGuest := target.Volume.VG == ""
	return isPulling && isGuest && slices.Contains(besidePull, kind)
}
