package lifecycle

import (
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/running"
)

// markRun records that this host has the current copy of a guest. A failure does not stop the guest.
func (hk *Hooks) markRun(uuid string) {
	if err := hk.Runs.Mark(uuid); err != nil {
		hk.Log.Warn("commands may take an older definition from another host", "err", err)
	}
}

// openRun is markRun for a guest that has started or arrived.
func (hk *Hooks) openRun(uuid string) {
	arrives := slices.ContainsFunc(hk.Tracker.Holds.HoldsBy(uuid), func(h model.Hold) bool { return h.Phase == model.PhaseIncoming })
	err := hk.Runs.Update(uuid, func(run *running.Run) {
		*run = running.Run{Time: time.Now().UTC(), Started: run.Started, Boot: hk.BootID}
		if !arrives {
			run.Started = run.Time
		}
	})
	if err != nil {
		hk.Log.Warn("commands may take an older definition from another host", "err", err)
	}
}

// closeRun records how a run has ended, and returns the reason in libvirt's words. The release hook also follows a
// refused start, which closes no run.
func (hk *Hooks) closeRun(uuid string, call api.HookCall) (reason string) {
	reason = call.Extra
	err := hk.Runs.Update(uuid, func(run *running.Run) {
		if run.Boot != call.Stamp.BootID || run.Boot == "" {
			return
		}
		run.Boot = ""
		run.End = hk.Memory.ReasonOf(call)
		reason, run.Failure = hk.Ending(uuid, call)
	})
	if err != nil {
		hk.Log.Warn("the guest may be reported as down", "err", err)
	}
	return reason
}

// markEnd repeats markRun for a guest that has stopped here, because the destination of a failed migration has marked
// its own start since. libvirt also calls the hook after a refused start, a migration and a failed arrival.
func (hk *Hooks) markEnd(uuid string) {
	ran := func(h model.Hold) bool { return h.Phase == model.PhaseHeld && h.Attempt.Seen }
	if slices.ContainsFunc(hk.Tracker.Holds.HoldsBy(uuid), ran) && !hk.Tracker.guest(uuid).refused {
		hk.markRun(uuid)
	}
}
