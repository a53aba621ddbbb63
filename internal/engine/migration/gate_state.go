package migration

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

const topicGate = "gate "

// Libvirt acts on the source domain of a failed migration.
type Libvirt interface {
	Transfers
	// RunState returns QEMU's run state, such as "postmigrate".
	RunState(ctx context.Context, uuid string) (string, error)
	// ResumeSource resumes a guest if a migration has paused it.
	ResumeSource(ctx context.Context, uuid string) error
	DestroySource(ctx context.Context, uuid string) error
	// RefreshStatus has libvirt write the status file of a guest again, unless the guest has a job.
	RefreshStatus(ctx context.Context, uuid string) error
}

// closeGate stores the Departure of a guest. It precedes the grant, so the gate knows of every migration that can switch over.
func (src *Source) closeGate(ctx context.Context, req api.LendRequest, grant model.Grant) error {
	g, err := src.migratingOut(ctx, req)
	if err != nil {
		return err
	}
	if g == nil || !handoff.Granted(grant, g.Job) {
		return api.Errorf(api.KindInUse, "the migration of guest %s has ended on %s", message.Quote(req.Guest), src.Host)
	}
	d := &gate.OutgoingMigration{
		Grant:         grant.ID,
		Attempt:       src.History.AttemptOf(req.UUID),
		Peer:          grant.Peer,
		PID:           g.PID,
		JobStarted:    g.Job.Started,
		ArrivesPaused: g.Job.Flags&flagPaused != 0,
		CopiesDisks:   g.Job.Flags&flagsCopyDisks != 0,
		Resume:        g.State == "running",
	}
	exclusive := exclusiveOf(src.Holds.HoldsBy(req.UUID))
	if len(exclusive) == 0 {
		return nil // its volumes admit any number of hosts
	}
	if src.Settings().IsolateLeftovers {
		for _, h := range exclusive {
			d.Devices = append(d.Devices, h.Volume.DMUUID())
		}
	}
	_, err = src.Gate.Update(req.UUID, func(s *gate.State) {
		if !s.Departure.Same(d) { // a repeated request must not erase evidence
			s.Departure = d
		}
		s.Arrival = nil
	})
	return err
}

func exclusiveOf(holds []model.Hold) []model.Hold {
	return slices.DeleteFunc(holds, func(h model.Hold) bool { return h.Mode != model.ModeEX || h.Phase == model.PhaseEnding })
}

// settleGate advances the gate's state of all guests. It needs no journal.
func (mo *Monitor) settleGate(ctx context.Context) {
	changed, err := mo.Gate.Guests()
	topics := map[string]bool{topicGate: true}
	mo.Health.Set(topicGate, alarm.Unobserved.If(err, alarm.About{}))
	waiting := false
	for _, uuid := range slices.Sorted(maps.Keys(changed)) {
		g, pending, err := mo.settleGuest(ctx, uuid, changed[uuid])
		waiting = waiting || pending || err != nil
		if err != nil && !errors.Is(err, gate.ErrReplaced) {
			topics[topicGate+uuid] = true
			mo.Health.Set(topicGate+uuid, alarm.HandoffUnfinished.If(err, alarm.About{Guest: g.Name, UUID: uuid}))
		}
	}
	mo.Health.ClearExcept(topicGate, topics)
	if mo.gateWaiting.Swap(waiting) != waiting && waiting {
		mo.Signals.Kick()
	}
}

// settleGuest reports whether the guest waits for something that no event announces.
func (mo *Monitor) settleGuest(ctx context.Context, uuid string, changed time.Time) (g running.Guest, pending bool, err error) {
	// An observation that preceded the state could show a running guest whose migration has not begun.
	state, stateErr := mo.Gate.Read(uuid)
	if stateErr == nil && mo.isSettled(uuid, state, changed) {
		return g, false, nil
	}
	snap, err := mo.Guests.Observe()
	if err != nil {
		return g, false, err
	}
	g = snap.ByUUID[uuid]
	gone := snap.Liveness(uuid, "") == running.Gone
	switch d := state.Departure; {
	case stateErr != nil && gone:
		return g, false, mo.Gate.Forget(uuid)
	case stateErr != nil:
		return g, false, stateErr
	case d != nil && (gone || (g.Alive == running.Alive && g.PID != d.PID)):
		return g, false, mo.dropDeparture(uuid, d)
	case d != nil && g.Alive == running.Alive:
		pending, err = mo.settleDeparture(ctx, g, d)
		return g, pending, err
	case state.Arrival != nil && gone && mo.hasExpired(uuid, changed):
		return g, false, mo.dropArrival(uuid, state.Arrival)
	case state.Arrival != nil && g.Alive == running.Alive:
		pending, err = mo.settleArrival(ctx, g, state.Arrival)
		return g, pending, err
	}
	return g, false, nil
}

// isSettled reports whether a state needs nothing, whatever its guest does. Every guest that has migrated here keeps such a state.
func (mo *Monitor) isSettled(uuid string, state gate.State, changed time.Time) bool {
	if state.Departure != nil {
		return false
	}
	return state.Arrival == nil || (!awaitsLocks(state.Arrival) && !mo.hasExpired(uuid, changed))
}

// hasExpired reports whether the arrival of a guest can be forgotten once its QEMU is gone.
func (mo *Monitor) hasExpired(uuid string, changed time.Time) bool {
	return len(mo.Holds.HoldsBy(uuid)) == 0 && mo.Now().Sub(changed) > gate.Retention
}

// awaitsLocks reports whether an arrival stays until its guest has its exclusive locks.
func awaitsLocks(a *gate.Arrival) bool { return !a.Resumed && !a.Mark.IsZero() }

// settleDeparture opens the gate for the source of a failed migration once it has evidence and exclusive locks, and resumes it.
func (mo *Monitor) settleDeparture(ctx context.Context, g running.Guest, d *gate.OutgoingMigration) (pending bool, err error) {
	if handoff.Granted(grantOf(d), g.Job) {
		return false, nil
	}
	if d.Survived(g) {
		if err := mo.Gate.UpdateDeparture(g.UUID, d, (*gate.OutgoingMigration).Continue); err != nil {
			return false, err
		}
	}
	if handoff.Halted(g.State) && !cleared(d) {
		return false, mo.restoreGrant(ctx, g.UUID) // checkStaleSource looks for evidence
	}
	exclusive, err := mo.exclusive(ctx, g.UUID)
	if err != nil {
		return false, err
	}
	if exclusive && d.Retracted && !d.Open {
		if err := mo.endIsolation(ctx, g.UUID); err != nil {
			return false, err
		}
	}
	if exclusive && d.Outcome == gate.NeverRan {
		if err := mo.rejectCopies(ctx, g.UUID, d); err != nil { // reclaim has done so, unless the journal was lost
			return false, err
		}
		if err := mo.Gate.UpdateDeparture(g.UUID, d, func(d *gate.OutgoingMigration) { d.Open = true }); err != nil {
			return false, err
		}
	}
	if g.Job.Async == running.JobOut {
		return true, nil // libvirt may be waiting at the gate, and then resumes the guest itself
	}
	if d.Open && d.Resume && cleared(d) {
		if err := mo.resume(ctx, g, d); err != nil {
			return false, err
		}
	}
	if exclusive && (d.Open || g.State == "running") {
		return false, mo.dropDeparture(g.UUID, d)
	}
	return cleared(d), nil
}

func grantOf(d *gate.OutgoingMigration) model.Grant { return model.Grant{ID: d.Grant, Peer: d.Peer} }

// cleared reports whether the source's copy is known to be the current one. d may be nil.
func cleared(d *gate.OutgoingMigration) bool {
	if d == nil || d.Outcome == gate.TakenOver {
		return false
	}
	return d.Open || d.Outcome == gate.NeverRan
}

func (mo *Monitor) resume(ctx context.Context, g running.Guest, d *gate.OutgoingMigration) error {
	if err := mo.Libvirt.ResumeSource(ctx, g.UUID); err != nil {
		return err
	}
	mo.Health.Event(api.EventGuest, g.Name, "resumed "+g.Name+", which never ran on "+d.Peer+" in its failed migration")
	return mo.Gate.UpdateDeparture(g.UUID, d, (*gate.OutgoingMigration).Continue)
}

// restoreGrant shares the holds of an undecided source again, after the loss of the journal.
// It reads the holds first: they also lose their grant when a migration ends, but only after the evidence for that exists.
func (mo *Monitor) restoreGrant(ctx context.Context, uuid string) error {
	holds := exclusiveOf(mo.Holds.HoldsBy(uuid))
	d, g, err := mo.endedDeparture(uuid)
	if err != nil {
		return err
	}
	isUndecided := d != nil && handoff.Halted(g.State) && !cleared(d)
	if !isUndecided {
		return nil
	}

	for _, h := range holds {
		if h.Phase == model.PhaseHeld && mo.regrant(ctx, h, grantOf(d), mo.History.AttemptOf(uuid)) {
			mo.Signals.Kick()
			break
		}
	}
	return nil
}

// settleArrival frees the first resume of a guest that has arrived paused from the announcement, once the source has let go.
func (mo *Monitor) settleArrival(ctx context.Context, g running.Guest, a *gate.Arrival) (pending bool, err error) {
	if !awaitsLocks(a) || g.Job.Async == running.JobIn {
		return false, nil
	}
	exclusive, err := mo.exclusive(ctx, g.UUID)
	if err != nil || !exclusive {
		return true, err
	}
	return false, mo.dropArrival(g.UUID, a)
}

// exclusive reports whether a guest has all the exclusive locks that it needs.
func (mo *Monitor) exclusive(ctx context.Context, uuid string) (bool, error) {
	holds := exclusiveOf(mo.Holds.HoldsBy(uuid))
	if len(holds) == 0 || slices.ContainsFunc(holds, func(h model.Hold) bool { return h.Phase != model.PhaseHeld }) {
		return false, nil
	}
	now, err := mo.Observer.Observe(ctx)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(holds, func(h model.Hold) bool { return !now.OfHold(h).Is(model.ModeEX) }), nil
}

func (mo *Monitor) dropDeparture(uuid string, d *gate.OutgoingMigration) error {
	_, err := mo.Gate.Update(uuid, func(s *gate.State) {
		if s.Departure.Same(d) {
			s.Departure = nil
		}
	})
	return err
}

func (mo *Monitor) dropArrival(uuid string, a *gate.Arrival) error {
	_, err := mo.Gate.Update(uuid, func(s *gate.State) {
		if s.Arrival != nil && s.Arrival.Grant == a.Grant {
			s.Arrival = nil
		}
	})
	return err
}
