package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

const topicStaleSource = "stale source "

// sourceState is what this host knows about a guest that is still paused after its outgoing migration has ended.
type sourceState int

const (
	// sourceUndecided means that the guest may have run on the destination.
	sourceUndecided sourceState = iota
	// sourceCurrent means that it has not run there, and no longer can.
	sourceCurrent
	// sourceStale means that the destination has taken over. Only its retraction ends that.
	sourceStale
)

// stateOfSource uses only this host's evidence. Each record of a takeover suffices, because any of them can be lost. d may be nil.
func (mo *Monitor) stateOfSource(ctx context.Context, h model.Hold, d *gate.OutgoingMigration) sourceState {
	switch {
	case retracted(d):
		return sourceCurrent
	case handoff.Stale(h): // an earlier check has marked the holds
		return sourceStale
	case takenOver(d): // the gate's state has the announcement or the tag
		return sourceStale
	case mo.History.Reached(h.Owner, model.StepLeftOver): // it was reported, but the holds are unmarked if isolation is off
		return sourceStale
	case mo.isolated(ctx, h.Owner): // the error tables outlive the journal
		return sourceStale
	case cleared(d):
		return sourceCurrent
	}
	return sourceUndecided
}

// checkStaleSource examines a guest whose volumes are shared for an outgoing migration. If it is left paused and the destination
// has taken over, it is reported as stale, stays shared and is fenced. If that certainly has not, its locks become exclusive
// again. Otherwise nothing changes.
func (mo *Monitor) checkStaleSource(ctx context.Context, uuid string, h model.Hold) {
	topic := topicStaleSource + uuid
	suspect, err := mo.mayBeStale(h)
	if err != nil { // the volumes stay shared, and an alarm stays raised
		mo.Log.Warn("cannot check the source of a migration", "err", err)
		return
	}
	if !suspect {
		mo.refreshStatus(ctx, h)
		postCopy := mo.failedPostCopy(h)
		aborted := mo.abortIfDestinationFailed(ctx, h)
		mo.Health.Set(topic, cmp.Or(postCopy, aborted))
		return
	}

	peer := h.Grant.Peer
	attempt := mo.History.AttemptOf(uuid)
	d, unread := mo.gatherEvidence(ctx, uuid)
	if !mo.Holds.Unchanged(h) {
		return
	}
	if needsUnmarking(h, d) {
		mo.unmarkStale(ctx, h, d)
		return
	}
	state := mo.stateOfSource(ctx, h, d)
	if state == sourceCurrent {
		mo.reclaim(ctx, h, d)
		return
	}

	// A copy that is known to be stale does not wait for the query. fence acts only on marked holds.
	if state == sourceStale && mo.markStale(ctx, h, peer, attempt) {
		h = mo.current(h)
	}
	failure := mo.fence(ctx, uuid)

	there, unreached := mo.askDestination(ctx, peer, uuid, attemptOf(d, attempt))
	if !mo.Holds.Unchanged(h) {
		return // another migration has begun, or checkResumedSource takes over
	}
	if unreached == nil && mo.learnRetraction(h, there) {
		mo.Signals.Kick()
		return
	}
	if unreached == nil && (there.Runs || there.Ran == api.RanThere) {
		state = sourceStale
	}

	if state == sourceStale {
		mo.noteTakeover(h, d)
		if mo.markStale(ctx, h, peer, attempt) {
			failure = mo.fence(ctx, uuid)
		}
		mo.reportStale(ctx, h, peer, there, failure)
		mo.makeWayForRestart(ctx, h, d)
		return
	}
	if unreached != nil {
		mo.Health.Set(topic, alarm.DestinationUnknown.If(errors.Join(unreached, unread), aboutSource(h)))
		return
	}
	mo.reclaimIfNeverRan(ctx, h, d, there, unread)
}

func aboutSource(h model.Hold) alarm.About {
	return alarm.About{Guest: h.Guest, UUID: h.Owner, Peer: h.Grant.Peer}
}

// reclaimIfNeverRan acts on the answer of a destination that reports no takeover. unread is why the SAN gave no evidence.
func (mo *Monitor) reclaimIfNeverRan(ctx context.Context, h model.Hold, d *gate.OutgoingMigration, there api.GuestAnswer, unread error) {
	topic := topicStaleSource + h.Owner
	about := aboutSource(h)
	switch {
	case there.Present:
		mo.Health.Set(topic, alarm.PausedTwice.Raise(about))
	case d != nil && !d.Mark.IsZero(): // the SAN decides, once the destination's locks are gone
		mo.Health.Set(topic, alarm.HandoffUnfinished.If(cmp.Or(unread, errStillLocked), about))
	case there.Ran == api.RanNever:
		if err := mo.conclude(h.Owner, d, gate.NeverRan); err != nil {
			mo.Health.Set(topic, alarm.HandoffUnfinished.If(err, about))
			return
		}
		mo.reclaim(ctx, h, d)
	default:
		mo.Health.Set(topic, alarm.MayHaveRun.Raise(about))
	}
}

var errStillLocked = errors.New("it stays paused while another host locks its volumes")

func takenOver(d *gate.OutgoingMigration) bool { return d != nil && d.Outcome == gate.TakenOver }

// attemptOf falls back to the gate's state if the journal has lost a migration.
func attemptOf(d *gate.OutgoingMigration, journalled string) string {
	if journalled == "" && d != nil {
		return d.Attempt
	}
	return journalled
}

// current returns the stale hold that has replaced h.
func (mo *Monitor) current(h model.Hold) model.Hold {
	for _, now := range mo.staleHolds(h.Owner) {
		if now.Volume == h.Volume {
			return now
		}
	}
	return h
}

// reclaim ends the migration of a hold, so that the guest regains exclusive locks. d may be nil.
func (mo *Monitor) reclaim(ctx context.Context, h model.Hold, d *gate.OutgoingMigration) {
	// With its lock on the record, the registry would fetch the destination's definition.
	if err := mo.rejectCopies(ctx, h.Owner, d); err != nil {
		mo.Health.Set(topicStaleSource+h.Owner, alarm.HandoffUnfinished.If(err, aboutSource(h)))
		return
	}
	mo.Health.Set(topicStaleSource+h.Owner, nil)

	// The destination has recorded a later start, and a power failure would leave no end of this run.
	if err := mo.Runs.Mark(h.Owner); err != nil {
		mo.Log.Warn("the copy that a failed migration has left on its destination may pass for the current one", "err", err)
	}
	mo.Holds.ApplyWhere(ctx, hold.EndMigration, func(other model.Hold) bool {
		return other.Owner == h.Owner && other.Phase == model.PhaseLent && other.Grant == h.Grant
	})
	mo.Signals.Kick()
}

// noteTakeover closes the gate. A failure must not prevent the fencing.
func (mo *Monitor) noteTakeover(h model.Hold, d *gate.OutgoingMigration) {
	if err := mo.conclude(h.Owner, d, gate.TakenOver); err != nil {
		mo.Log.Warn("cannot tell the gate of a stale source domain", "guest", h.Guest, "err", err)
	}
}

// makeWayForRestart destroys the isolated copy of a protected guest that has ended on the destination. That copy can
// never run again, and its locks would prevent the restart.
func (mo *Monitor) makeWayForRestart(ctx context.Context, h model.Hold, d *gate.OutgoingMigration) {
	if d == nil || d.Mark.IsZero() || !mo.Restarts(h.Owner) || !mo.isolated(ctx, h.Owner) {
		return
	}
	alone, err := mo.soleHolder(ctx, h.Owner, d.Mark.VG)
	if alone && len(mo.staleHolds(h.Owner)) > 0 {
		mo.Health.Event(api.EventGuest, h.Guest, "destroying the stale copy of "+h.Guest+", which no longer runs on "+d.Peer)
		err = mo.Libvirt.DestroySource(ctx, h.Owner)
	}
	if err != nil {
		mo.Log.Warn("a stale source domain may prevent an automatic restart", "guest", h.Guest, "err", err)
	}
}

// checkResumedSource examines a guest whose volume cannot become exclusive because another host shares it. If this host
// was the source of its migration and the destination has taken over, it is fenced. The hosts never both do so, because
// each has one record of the migration, and a host must hold the volumes exclusively before it becomes a source.
func (mo *Monitor) checkResumedSource(ctx context.Context, h model.Hold) {
	peer, attempt := mo.History.Outgoing(h.Owner)
	d, _, err := mo.endedDeparture(h.Owner)
	if err != nil {
		mo.Log.Warn("only the journal identifies the source of a migration", "guest", h.Guest, "err", err)
	}
	if peer == "" && d != nil {
		peer = d.Peer
	}
	if peer == "" || !mo.Settings().IsolateLeftovers {
		return
	}
	if mo.announced(ctx, d) {
		mo.fenceResumed(ctx, h, d, peer, attempt, api.GuestAnswer{})
		return
	}
	there, err := mo.askDestination(ctx, peer, h.Owner, attemptOf(d, attempt))
	if err != nil {
		return // checkSplitBrain reports it
	}
	// If the destination's copy has ended, this one is the only copy and is about to regain its locks.
	runsThere := there.Runs && there.Ran != api.RanNever
	pausedThere := handoff.Halted(there.State) && there.Ran == api.RanThere
	if pausedThere && d != nil && d.ArrivesPaused {
		// This copy has written since the switchover, and the other has not been seen to.
		mo.Health.Set(topicStaleSource+h.Owner, alarm.StaleDestination.Raise(alarm.About{Guest: h.Guest, UUID: h.Owner, Peer: peer}))
		return
	}
	mo.Health.Set(topicStaleSource+h.Owner, nil)
	if runsThere || pausedThere {
		mo.fenceResumed(ctx, h, d, peer, attempt, there)
	}
}

func (mo *Monitor) fenceResumed(ctx context.Context, h model.Hold, d *gate.OutgoingMigration, peer, attempt string, there api.GuestAnswer) {
	if mo.markStale(ctx, h, peer, attempt) {
		mo.noteTakeover(h, d)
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
	return mo.regrant(ctx, asked, handoff.StaleGrant(peer), attempt)
}

// regrant shares a guest's exclusive holds under a grant, unless one of them, asked, or the migration has changed.
func (mo *Monitor) regrant(ctx context.Context, asked model.Hold, grant model.Grant, attempt string) bool {
	change := mo.Holds.Commit(ctx, func(tx *hold.Tx) {
		var holds []model.Hold
		same := false
		for h := range tx.All() {
			if h.Owner == asked.Owner && h.Mode == model.ModeEX {
				holds = append(holds, h)
				isUnchanged := h.Phase == asked.Phase && h.Grant == asked.Grant && h.Since == asked.Since
				same = same || (h.Volume == asked.Volume && isUnchanged)
			}
		}
		if !same || mo.History.AttemptOf(asked.Owner) != attempt {
			return
		}
		for _, h := range holds {
			h.Grant = grant
			tx.Apply(hold.Share, h)
		}
	})
	return !change.Empty()
}

// reportStale records and reports a stale source domain. failure is the result of fencing it.
func (mo *Monitor) reportStale(ctx context.Context, h model.Hold, peer string, there api.GuestAnswer, failure error) {
	text := "the guest may have run on " + peer
	switch {
	case there.Runs:
		text = "the guest is running on " + peer
	case there.RetractedGrant != "":
		text = "the guest never ran on " + peer + ", but QEMU here may have closed its disks"
	case there.State != "" && !there.Present:
		text += " and is no longer running there"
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
func (mo *Monitor) mayBeStale(h model.Hold) (bool, error) {
	snap, err := mo.Guests.Observe()
	if err != nil {
		return false, fmt.Errorf("cannot determine the state of guest %s: %w", message.Quote(h.Guest), err)
	}
	return looksStale(h, snap), nil
}

func looksStale(h model.Hold, snap running.Snapshot) bool {
	g, listed := snap.ByUUID[h.Owner]
	if !listed || g.Alive != running.Alive {
		return false
	}
	wasLeftPaused := handoff.Halted(g.State) && !handoff.Granted(h.Grant, g.Job)
	return handoff.Stale(h) || wasLeftPaused
}

// Undecided reports whether a paused source awaits its destination's answer or locks. No local event announces that.
func (mo *Monitor) Undecided() bool {
	lent := mo.Holds.Where(func(h model.Hold) bool { return h.Phase == model.PhaseLent })
	if len(lent) == 0 {
		return mo.gateWaiting.Load()
	}
	observe := lazy.Values(mo.Guests.Observe) // it reads the files of all guests
	return mo.gateWaiting.Load() || slices.ContainsFunc(lent, func(h model.Hold) bool {
		if isSettled := handoff.Stale(h) && !mo.Restarts(h.Owner); isSettled {
			return false
		}
		snap, err := observe()
		return err != nil || looksStale(h, snap) // another pass may be able to tell
	})
}
