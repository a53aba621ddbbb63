package migration

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/guests"
	"virtlvm/internal/model"
)

const topicStaleSource = "left-over "

// checkStaleSource settles a guest that is paused here while its volumes are lent for a migration that
// has ended. If its CPUs run at the destination, or did, it is a left-over of the migration: it is
// reported and stays shared, and is cut off from its volumes where that is asked for. If
// it surely never ran there it is this host's guest again. If that cannot be told nothing is
// touched: who resumes it here says so.
func (mo *Monitor) checkStaleSource(ctx context.Context, uuid string, h model.Hold) {
	topic := topicStaleSource + uuid
	if !mo.mayBeStale(h) {
		mo.Health.Set(topic, mo.abortIfDestinationFailed(ctx, h))
		return
	}
	guest, peer := message.Quote(h.Guest), h.Grant.Peer
	var there api.GuestAnswer
	short, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err := mo.Remote.Call(short, peer, api.RoutePeerGuest, api.GuestQuery{UUID: uuid, Attempt: mo.History.AttemptOf(uuid)}, &there)
	if !mo.Holds.Unchanged(h) {
		return // the next migration has begun meanwhile
	}
	isolated := mo.isolated(ctx, uuid) // done only where it ran there
	switch {
	case err != nil:
		mo.Health.Set(topic, fmt.Errorf("guest %s is paused here after a migration to %s that cannot be asked about: find out where it runs before resuming it here (%w)", guest, peer, err))
	case there.Runs:
		mo.History.AddStep(ctx, uuid, model.StepLeftOver, "it runs on "+peer)
		mo.Health.Set(topic, mo.runsThere(ctx, uuid, h))
	case there.Ran == api.RanThere || isolated || mo.History.Reached(uuid, model.StepLeftOver):
		// What is left here is out of date for ever.
		mo.History.AddStep(ctx, uuid, model.StepLeftOver, "it ran on "+peer)
		cutOff := ""
		if isolated {
			cutOff = " and cut off from its volumes"
		}
		mo.Health.Set(topic, fmt.Errorf("guest %s ran on %s and does not now; what its migration left over here is out of date%s: run 'virsh destroy %s' on %s, never 'virsh resume'", guest, peer, cutOff, guest, mo.Host))
	case there.Present:
		mo.Health.Set(topic, fmt.Errorf("guest %s is paused here and on %s: find out which is the right one", guest, peer))
	case there.Ran == api.RanNever:
		mo.Health.Set(topic, nil)
		mo.Acquirer.Reclaim(ctx, uuid)
		mo.Signals.Kick()
	default:
		mo.Health.Set(topic, fmt.Errorf("guest %s is paused here after a migration to %s, and may have run there since: if it has, run 'virsh destroy %s' on %s and start it anew, else 'virsh resume %s'", guest, peer, guest, mo.Host, guest))
	}
}

// runsThere is what is wrong with a left-over whose guest runs on the other host.
func (mo *Monitor) runsThere(ctx context.Context, uuid string, h model.Hold) error {
	guest, peer := message.Quote(h.Guest), h.Grant.Peer
	text := fmt.Sprintf("guest %s runs on %s, and a paused left-over of it is here", guest, peer)
	fix := fmt.Sprintf("run 'virsh destroy %s' on %s, never 'virsh resume'", guest, mo.Host)
	var err error
	if mo.Settings().IsolateLeftovers {
		err = mo.isolate(ctx, uuid, h.Grant)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%s that cannot be cut off from its volumes (%w): %s", text, err, fix)
	case mo.isolated(ctx, uuid):
		mo.History.AddStep(ctx, uuid, model.StepIsolated, "cut off from its volumes")
		return fmt.Errorf("%s, cut off from its volumes: %s", text, fix)
	}
	return fmt.Errorf("%s: %s", text, fix)
}

// mayBeStale: the guest of a lent hold is paused here, and the migration it is lent for has ended.
// Whether it runs elsewhere is not told by that.
func (mo *Monitor) mayBeStale(h model.Hold) bool {
	snap, err := mo.Guests.Observe()
	g, listed := snap.ByUUID[h.Owner]
	return err == nil && listed && g.Alive == guests.Alive && handoff.Halted(g.State) && !handoff.Granted(h.Grant, g.Job)
}
