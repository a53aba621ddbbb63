package journal

import (
	"encoding/json"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Commands that copy one disk of a running guest can take hours. They have the guest as a target, which keeps away whatever needs all of
// its disks. The types below need only their own volumes, which are targets too, and derive their change of a definition in the guest's
// turn, as the copy does.
var (
	besideMove = []string{api.KindGuestSet, api.KindGuestAttach, api.KindHAEnable, api.KindHADisable}
	// A pull also switches no image, and needs no pause of the guest.
	besidePull = append(slices.Clone(besideMove),
		api.KindGuestDetach, api.KindGuestPause, api.KindGuestRegister, api.KindGuestUnregister, api.KindVolumeResize)
)

// Admits reports whether a command lets one of another type have the same target.
func (e Entry) Admits(kind string, target model.Target) bool {
	isGuest := target.Volume.VG == ""
	underWay := []model.CommandState{model.StateCreated, model.StateStarted, model.StateProcessing, model.StateBackend}
	if !isGuest || !slices.Contains(underWay, e.State) {
		return false
	}

	switch e.Kind {
	case api.KindVolumeFlatten:
		return slices.Contains(besidePull, kind)
	case api.KindVolumeMove:
		var args api.MoveArgs
		staysHere := json.Unmarshal(e.Args, &args) == nil && args.ToHost == ""
		return staysHere && slices.Contains(besideMove, kind)
	}
	return false
}
