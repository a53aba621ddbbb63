package migration

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/running"
)

// When a migration has failed, libvirt on the destination asks QEMU for the reason before it ends the process. QEMU 7.2 does not
// answer while it waits for a parallel connection, and a silent network never closes that. The process would keep its locks, and
// the source could not make its own exclusive.

// finishPatience is how long libvirt may take to finish an incoming migration before the source is asked.
const finishPatience = 4 * time.Second

// followArrival destroys the QEMU of an incoming migration that the source has given up. It returns when the job has ended.
func (mo *Monitor) followArrival(ctx context.Context, h model.Hold) {
	var finishing time.Duration
	for mo.Sleep(ctx, watchPause) == nil && mo.isUnderWay(h) {
		snap, err := mo.Guests.Observe()
		if err != nil { // the pass reports it
			continue
		}
		g := snap.ByUUID[h.Owner]
		if g.Job.Async != running.JobIn {
			return
		}
		if g.Job.Phase != "finish3" || !handoff.Halted(g.State) {
			continue
		}

		finishing += watchPause
		if finishing >= finishPatience && mo.isStranded(ctx, h) {
			mo.Log.Warn("destroying the QEMU of a migration that its source has given up", "guest", h.Guest, "from", h.Grant.Peer)
			tolerate.Log(ctx, "destroy the QEMU of a failed migration", mo.Libvirt.DestroySource(ctx, h.Owner))
		}
	}
}

// isStranded reports whether the guest runs on the source after the end of the migration, and has never run here. It is false
// if any of that is unknown.
func (mo *Monitor) isStranded(ctx context.Context, h model.Hold) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	grant, err := mo.Destination.askGrant(ctx, h.Owner, h.Grant, false)
	if err != nil || grant.Good {
		return false
	}
	source, err := api.CallGuest.Do(ctx, mo.Remote.Idempotent(), h.Grant.Peer, api.GuestQuery{UUID: h.Owner})
	if err != nil || !source.Runs {
		return false
	}

	state, err := mo.Gate.Read(h.Owner) // last, because another migration may have begun meanwhile
	return err == nil && state.Arrival.NeverRan() && state.Arrival.Grant == h.Grant.ID
}
