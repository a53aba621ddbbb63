package migration

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/running"
)

const topicStaleSource = "stale source "

// checkStaleSource examines a guest that is still paused after its outgoing migration has ended. If the destination
// has taken over, it is reported as stale, stays shared and is fenced. If it certainly has not, its locks become
// exclusive again. Otherwise nothing changes.
func (mo *Monitor) checkStaleSource(ctx context.Context, uuid string, h model.Hold) {
	topic := topicStaleSource + uuid
	if !mo.mayBeStale(h) {
		postCopy := mo.failedPostCopy(h)
		aborted := mo.abortIfDestinationFailed(ctx, h)
		mo.Health.Set(topic, cmp.Or(postCopy, aborted))
		return
	}
	peer, attempt := h.Grant.Peer, mo.History.AttemptOf(uuid)
	about := alarm.About{Guest: h.Guest, UUID: uuid, Peer: peer}
	failure := mo.fence(ctx, uuid) // a copy that is known to be stale does not wait for the query
	there, err := mo.askDestination(ctx, peer, uuid, attempt)
	if !mo.Holds.Unchanged(h) {
		return // another migration has begun, or checkResumedSource takes over
	}
	switch {
	case err == nil && (there.Runs || there.Ran == api.RanThere), handoff.Stale(h), mo.History.Reached(uuid, model.StepLeftOver), mo.isolated(ctx, uuid):
		if mo.markStale(ctx, h, peer, attempt) {
			failure = mo.fence(ctx, uuid)
		}
		mo.reportStale(ctx, h, peer, there, failure)
	case err != nil:
		mo.Health.Set(topic, alarm.DestinationUnknown.If(err, about))
	case there.Present:
		mo.Health.Set(topic, alarm.PausedTwice.Raise(about))
	case there.Ran == api.RanNever:
		mo.Health.Set(topic, nil)
		mo.Acquirer.Reclaim(ctx, uuid)
		mo.Signals.Kick()
	default:
		mo.Health.Set(topic, alarm.MayHaveRun.Raise(about))
	}
}

// checkResumedSource examines a guest whose volume cannot become exclusive because another host shares it. If this host
// was the source of its migration and the destination has taken over, it is fenced. The hosts never both do so, because
// each has one record of the migration, and a host must hold the volumes exclusively before it becomes a source.
func (mo *Monitor) checkResumedSource(ctx context.Context, h model.Hold) {
	peer, attempt := mo.History.Outgoing(h.Owner)
	if peer == "" || !mo.Settings().IsolateLeftovers {
		return
	}
	there, err := mo.askDestination(ctx, peer, h.Owner, attempt)
	// If the destination's copy has ended, this one is the only copy and is about to regain its locks.
	tookOver := there.Runs && there.Ran != api.RanNever || handoff.Halted(there.State) && there.Ran == api.RanThere
	if err == nil && tookOver && mo.markStale(ctx, h, peer, attempt) {
		mo.reportStale(ctx, h, peer, there, mo.fence(ctx, h.Owner))
	}
}

func (mo *Monitor) askDestination(ctx context.Context, peer, uuid, attempt string) (api.GuestAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return api.CallGuest.Do(ctx, mo.Remote, peer, api.GuestQuery{UUID: uuid, Attempt: attempt})
}

// markStale gives a guest's exclusive holds a StaleGrant, and reports whether it did. It does nothing if isolation is
// off, or if the hold or the migration has changed since the destination was queried.
func (mo *Monitor) markStale(ctx context.Context, asked model.Hold, peer, attempt string) bool {
	if !mo.Settings().IsolateLeftovers || handoff.Stale(asked) {
		return false
	}
	change := mo.Holds.Commit(ctx, func(tx *hold.Tx) {
		var holds []model.Hold
		same := false
		for h := range tx.All() {
			if h.Owner == asked.Owner && h.Mode == model.ModeEX {
				holds = append(holds, h)
				same = same || h.Volume == asked.Volume && h.Phase == asked.Phase && h.Grant == asked.Grant && h.Since == asked.Since
			}
		}
		if !same || mo.History.AttemptOf(asked.Owner) != attempt {
			return
		}
		for _, h := range holds {
			h.Grant = handoff.StaleGrant(peer)
			tx.Apply(hold.Share, h)
		}
	})
	return !change.Empty()
}

// reportStale records and reports a stale source domain. failure is the result of fencing it.
func (mo *Monitor) reportStale(ctx context.Context, h model.Hold, peer string, there api.GuestAnswer, failure error) {
	text := "the guest was taken over by " + peer
	switch {
	case there.Runs:
		text = "the guest is running on " + peer
	case there.State != "" && !there.Present:
		text = "the guest ran on " + peer + " and is no longer running there"
	}
	mo.History.AddStep(ctx, h.Owner, model.StepLeftOver, peer+" has taken over")
	switch {
	case failure != nil:
		text += fmt.Sprintf(", and the stale domain %v", failure)
	case mo.isolated(ctx, h.Owner):
		mo.History.AddStep(ctx, h.Owner, model.StepIsolated, "isolated from its volumes")
		text += ", and the stale domain is isolated from its volumes"
	}
	mo.Health.Set(topicStaleSource+h.Owner, alarm.StaleSource.Raise(alarm.About{Guest: h.Guest, UUID: h.Owner, Detail: text}))
}

// mayBeStale reports whether a guest is known to be stale, or is paused here although the migration of its hold has
// ended.
func (mo *Monitor) mayBeStale(h model.Hold) bool {
	snap, err := mo.Guests.Observe()
	g, listed := snap.ByUUID[h.Owner]
	return err == nil && listed && g.Alive == running.Alive && (handoff.Stale(h) || handoff.Halted(g.State) && !handoff.Granted(h.Grant, g.Job))
}

// Undecided reports whether a paused source awaits its destination's answer. No local event announces that.
func (mo *Monitor) Undecided() bool {
	var lent []model.Hold
	for h := range mo.Holds.All() {
		if h.Phase == model.PhaseLent && !handoff.Stale(h) {
			lent = append(lent, h)
		}
	}
	return slices.ContainsFunc(lent, mo.mayBeStale) && mo.Settings().IsolateLeftovers
}
