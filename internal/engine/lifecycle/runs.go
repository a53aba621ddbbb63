package lifecycle

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// markRun records that this host has the current copy of a guest. A failure does not stop the guest.
func (hk *Hooks) markRun(uuid string) {
	if err := hk.Runs.Mark(uuid); err != nil {
		hk.Log.Warn("commands may take an older definition from another host", "err", err)
	}
}

// markEnd repeats markRun for a guest that has stopped here, because the destination of a failed migration has marked
// its own start since. libvirt also calls the hook after a refused start, a migration and a failed arrival.
func (hk *Hooks) markEnd(uuid string, call api.HookCall) {
	ran := func(h model.Hold) bool { return h.Phase == model.PhaseHeld && h.Attempt.Seen }
	if call.Op == "stopped" && !call.Spooled && slices.ContainsFunc(hk.Tracker.Holds.HoldsBy(uuid), ran) && !hk.Tracker.guest(uuid).refused {
		hk.markRun(uuid)
	}
}
