package handoff

import (
	"context"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/running"
)

// Refresh derives new steps of the open migrations from the holds and libvirt's jobs.
func (hs *History) Refresh(ctx context.Context) {
	hs.mu.Lock()
	var open []Record
	for _, s := range hs.open {
		if !s.busy {
			open = append(open, *s)
		}
	}
	hs.mu.Unlock()
	if len(open) == 0 {
		return
	}
	snap, err := hs.Guests.Observe()
	if err != nil {
		return
	}
	now, err := hs.Observer.Recent(ctx)
	if err != nil {
		return
	}
	for _, s := range open {
		hs.addImpliedSteps(ctx, s, snap.ByUUID[s.UUID], now)
	}
}

// progress summarizes the holds of a migrating guest.
type progress struct {
	shared     int64 // when they became shared, or 0
	seen       bool  // QEMU has been observed
	held       int64
	ending     int64
	unfinished bool // a volume is not in its wanted mode
}

func (hs *History) progressOf(uuid string, now inventory.Observation) progress {
	var at progress
	for _, h := range hs.Holds.HoldsBy(uuid) {
		switch h.Phase {
		case model.PhaseLent, model.PhaseIncoming:
			at.shared, at.seen = max(at.shared, h.Since), at.seen || h.Attempt.Seen
		case model.PhaseEnding:
			at.ending = max(at.ending, h.Since)
		case model.PhaseHeld:
			if h.Mode == model.ModeEX && h.Attempt.Seen { // not a start that is about to be refused
				at.held = max(at.held, h.Since)
			}
		}
		at.unfinished = at.unfinished || !now.OfHold(h).Is(h.Wanted())
	}
	return at
}

// addImpliedSteps adds the steps that an observation implies, including any that a killed daemon missed.
func (hs *History) addImpliedSteps(ctx context.Context, s Record, g running.Guest, now inventory.Observation) {
	add := func(step model.Step, at int64) {
		if at == 0 {
			at = hs.Now().UnixMilli()
		}
		detail := ""
		if step == model.StepGone && hs.Runs.Read(s.UUID).End == running.EndMigrated {
			detail = model.GoneMigrated
		}
		hs.addStepAt(ctx, s.UUID, s.Attempt, step, detail, at)
	}
	at := hs.progressOf(s.UUID, now)
	began, kept, lost := model.StepLent, model.StepTakenBack, model.StepGone
	if s.Side == model.SideDestination {
		began, kept, lost = model.StepTaken, model.StepSwitched, model.StepFailed
	}
	switch {
	case at.shared > 0:
		add(began, at.shared)
		moves := strings.HasPrefix(g.Job.Phase, "perform")
		if s.Side == model.SideDestination {
			moves = at.seen && g.Job.Async == running.JobIn
		}
		if moves {
			add(model.StepMoving, 0)
		}
	case !s.has(began):
		add(model.StepInterrupted, 0)
	case at.held > 0:
		add(kept, at.held)
		if !at.unfinished {
			add(model.StepExclusive, 0)
		}
	default:
		if s.Side == model.SideSource || !s.has(kept) {
			add(lost, at.ending)
		}
		if at.ending == 0 {
			add(model.StepReleased, 0)
		}
	}
}
