package lifecycle

import (
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/running"
)

// markRun records that this host has the current copy of a guest. A failure does not stop the guest.
func (hk *Hooks) markRun(uuid string) {
	if err := hk.Runs.Mark(uuid); err != nil {
		hk.Log.Warn("commands may take an older definition from another host", "err", err)
	}
}

// openRun is markRun for a guest that has started or arrived.
func (hk *Hooks) openRun(ctx context.Context, call api.HookCall) {
	guest, _ := hk.observe(call) //nolint:errcheck // the holds tell most arrivals
	isShared := slices.ContainsFunc(hk.Tracker.Holds.HoldsBy(call.UUID), isIncoming)
	arrives := isShared || guest.Job.Async == running.JobIn
	opened := running.Run{
		Time: time.Now().UTC(), Boot: hk.BootID, Booted: !arrives,
		ID: fmt.Sprintf("%s/%s/%d/%d", call.UUID, hk.BootID, call.Stamp.UptimeMillis, guest.ID), // the same if the hook repeats its call
	}
	err := hk.Runs.Update(call.UUID, func(run *running.Run) {
		opened.Started = run.Started
		if !arrives {
			opened.Started = opened.Time
		}
		*run = opened
	})
	if err != nil {
		hk.Log.Warn("commands may take an older definition from another host", "err", err)
	}
	if arrives {
		hk.Witness.Arriving(call, opened, isShared)
		return
	}
	hk.Witness.Started(ctx, call, opened)
}

func (hk *Hooks) observe(call api.HookCall) (running.Guest, error) {
	snap, err := hk.Guests.ObserveGuest(call.Guest, call.UUID)
	return snap.ByUUID[call.UUID], err
}

func isIncoming(h model.Hold) bool { return h.Phase == model.PhaseIncoming }

// closeRun records how a run has ended, and returns the reason in libvirt's words. The release hook also follows a
// refused start, which closes no run.
func (hk *Hooks) closeRun(ctx context.Context, uuid string, call api.HookCall) (reason string) {
	call.UUID = uuid
	reason = call.Extra
	err := hk.Runs.Update(uuid, func(run *running.Run) {
		if run.Boot != call.Stamp.BootID || run.Boot == "" {
			return
		}
		run.Boot = ""
		run.End = hk.Memory.ReasonOf(call)
		reason, run.Failure = hk.Ending(uuid, call)
		hk.Witness.Ended(ctx, call, End{Run: *run, Corrected: reason, WasCopy: hk.wasCopy(uuid, *run)})
	})
	if err != nil {
		hk.Log.Warn("the guest may be reported as down", "err", err)
	}
	return reason
}

// wasCopy reports whether the QEMU that has ended was the source of a finished migration, or the destination of a failed one.
func (hk *Hooks) wasCopy(uuid string, run running.Run) bool {
	holds := hk.Tracker.Holds.HoldsBy(uuid)
	destination, _ := hk.History.Outgoing(uuid)
	switch {
	case run.End == running.EndMigrated, slices.ContainsFunc(holds, handoff.Stale):
		return true
	case run.End == "":
		return destination != ""
	case run.End == running.EndFailed:
		return !run.Booted
	}
	return slices.ContainsFunc(holds, isIncoming) && !run.ProvesArrival()
}

// markEnd repeats markRun for a guest that has stopped here, because the destination of a failed migration has marked
// its own start since. libvirt also calls the hook after a refused start, a migration and a failed arrival.
func (hk *Hooks) markEnd(uuid string) {
	ran := func(h model.Hold) bool { return h.Phase == model.PhaseHeld && h.Attempt.Seen }
	if slices.ContainsFunc(hk.Tracker.Holds.HoldsBy(uuid), ran) && !hk.Tracker.guest(uuid).refused {
		hk.markRun(uuid)
	}
}
