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

const topicStaleSource = "stale source "

// checkStaleSource examines a guest that is still paused after its outgoing migration has ended. If it has run on the
// destination, it is reported as stale, stays shared and is optionally isolated. If it certainly has not, its locks
// become exclusive again. Otherwise nothing changes.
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
		return // another migration has begun
	}
	isolated := mo.isolated(ctx, uuid) // implies that it ran on the destination
	switch {
	case err != nil:
		mo.Health.Set(topic, fmt.Errorf("guest %s is paused on this host after a migration to %s, which cannot be queried; check where the guest is running before you resume it (%w)", guest, peer, err))
	case there.Runs:
		mo.History.AddStep(ctx, uuid, model.StepLeftOver, "the guest is running on "+peer)
		mo.Health.Set(topic, mo.runsThere(ctx, uuid, h))
	case there.Ran == api.RanThere || isolated || mo.History.Reached(uuid, model.StepLeftOver):
		// The local domain is permanently out of date.
		mo.History.AddStep(ctx, uuid, model.StepLeftOver, "the guest ran on "+peer)
		cutOff := ""
		if isolated {
			cutOff = " and isolated from its volumes"
		}
		mo.Health.Set(topic, fmt.Errorf("guest %s ran on %s and is no longer running there; its source domain on this host is stale%s: run 'virsh destroy %s' on %s, never 'virsh resume'", guest, peer, cutOff, guest, mo.Host))
	case there.Present:
		mo.Health.Set(topic, fmt.Errorf("guest %s is paused on both this host and %s; determine which instance is current before you resume one", guest, peer))
	case there.Ran == api.RanNever:
		mo.Health.Set(topic, nil)
		mo.Acquirer.Reclaim(ctx, uuid)
		mo.Signals.Kick()
	default:
		mo.Health.Set(topic, fmt.Errorf("guest %s is paused on this host after a migration to %s and may have run there since; if it has, run 'virsh destroy %s' on %s and start it again, otherwise run 'virsh resume %s'", guest, peer, guest, mo.Host, guest))
	}
}

// runsThere isolates a stale source domain if configured, and returns the problem to report.
func (mo *Monitor) runsThere(ctx context.Context, uuid string, h model.Hold) error {
	guest, peer := message.Quote(h.Guest), h.Grant.Peer
	text := fmt.Sprintf("guest %s is running on %s, and this host has a paused stale source domain", guest, peer)
	fix := fmt.Sprintf("run 'virsh destroy %s' on %s, never 'virsh resume'", guest, mo.Host)
	var err error
	if mo.Settings().IsolateLeftovers {
		err = mo.isolate(ctx, uuid, h.Grant)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%s that cannot be isolated from its volumes (%w): %s", text, err, fix)
	case mo.isolated(ctx, uuid):
		mo.History.AddStep(ctx, uuid, model.StepIsolated, "isolated from its volumes")
		return fmt.Errorf("%s, isolated from its volumes: %s", text, fix)
	}
	return fmt.Errorf("%s: %s", text, fix)
}

// mayBeStale reports whether a guest is paused here although the migration of its hold has ended.
func (mo *Monitor) mayBeStale(h model.Hold) bool {
	snap, err := mo.Guests.Observe()
	g, listed := snap.ByUUID[h.Owner]
	return err == nil && listed && g.Alive == guests.Alive && handoff.Halted(g.State) && !handoff.Granted(h.Grant, g.Job)
}
