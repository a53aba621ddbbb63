// Package handoff defines the grants of live migrations and records their progress.
package handoff

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/running"
)

// History records the steps of live migrations and notifies the other host.
type History struct {
	HistoryDeps

	mu   sync.Mutex
	open map[string]*Record // by guest UUID
}

// HistoryDeps lists the dependencies of History.
type HistoryDeps struct {
	*env.Env
	Holds    *hold.Table
	Executor *executor.Executor
	Remote   *executor.Remote
	Observer *inventory.Observer
	Journal  env.Journal
	Guests   env.Guests
	Runs     running.Runs
}

// NewHistory returns an initialized History.
func NewHistory(d HistoryDeps) *History {
	return &History{HistoryDeps: d, open: map[string]*Record{}}
}

// Record is this host's side of one migration attempt. It is informational, except that it determines which host was the
// source and whether the guest has run on the destination.
type Record struct {
	model.HandoffStep // the fields that all steps share
	steps             []model.HandoffStep
	busy              bool    // the initial request is still being served
	previous          *Record // the outgoing migration that was still open when this attempt began
}

// outgoing reports whether s is the record of a source that has shared its volumes.
func (s *Record) outgoing() bool {
	return s != nil && s.Side == model.SideSource && s.has(model.StepLent)
}

// succeed links s to the record that it replaces. An attempt that shares nothing must not erase the evidence that this
// host is the source of an unsettled migration.
func (s *Record) succeed(old *Record) {
	switch {
	case old == nil || s.Side != model.SideSource:
	case !old.outgoing():
		s.previous = old.previous
	case !old.ended():
		s.previous = old
	}
}

// current returns the record that is open in place of s: s itself, the one before it, or nil.
func (s *Record) current() *Record {
	switch {
	case !s.ended():
		return s
	case s.outgoing():
		return nil
	}
	return s.previous
}

func (s *Record) has(step model.Step) bool {
	return slices.ContainsFunc(s.steps, func(t model.HandoffStep) bool { return t.Step == step })
}

// Begin opens the record of an attempt and replaces any earlier one of the guest. The destination assigns the attempt
// ID.
func (hs *History) Begin(side model.HandoffSide, uuid, guest, peer, attempt string) *Record {
	if !ValidID(attempt) {
		attempt = rand.Text()
	}
	s := &Record{busy: true, HandoffStep: model.HandoffStep{Attempt: attempt, UUID: uuid, Guest: guest, Side: side, Peer: peer}}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	s.succeed(hs.open[uuid])
	hs.open[uuid] = s
	return s
}

// ValidID reports whether s has the form of a grant or attempt ID (rand.Text).
func ValidID(s string) bool {
	return len(s) >= 16 && len(s) <= 64 && strings.Trim(s, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
}

// AddStep adds a step to a guest's record once. It is journalled with the next write of the current Cause, or
// immediately if there is none.
func (hs *History) AddStep(ctx context.Context, uuid string, step model.Step, detail string) {
	hs.addStepAt(ctx, uuid, "", step, detail, hs.Now().UnixMilli())
}

// addStepAt is AddStep with a time. A non-empty attempt keeps an old observation out of the next attempt's record.
func (hs *History) addStepAt(ctx context.Context, uuid, attempt string, step model.Step, detail string, at int64) {
	hs.mu.Lock()
	s := hs.open[uuid]
	if s == nil || s.has(step) {
		hs.mu.Unlock()
		return
	}
	if isOutdated := attempt != "" && (s.Attempt != attempt || s.busy); isOutdated {
		hs.mu.Unlock()
		return
	}
	t := s.HandoffStep
	t.Step, t.Detail, t.AtMillis = step, api.OneLine(detail), at
	s.steps = append(s.steps, t)
	if hs.open[uuid] = s.current(); hs.open[uuid] == nil {
		delete(hs.open, uuid)
	}
	hs.mu.Unlock()
	hs.Log.Info("live migration", "guest", t.Guest, "side", t.Side, "peer", t.Peer, "step", step, "detail", t.Detail)
	if c := executor.CauseOf(ctx); c.Record {
		c.AddStep(t)
		return
	}
	hs.Holds.Persist(ctx, journal.HoldChange{Steps: []model.HandoffStep{t}})
}

// EndRequest hands a record over to Refresh, which derives the remaining steps.
func (hs *History) EndRequest(s *Record) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	s.busy = false
}

// AttemptOf returns the ID of a guest's open migration attempt, if any.
func (hs *History) AttemptOf(uuid string) string {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if s := hs.open[uuid]; s != nil {
		return s.Attempt
	}
	return ""
}

// Outgoing returns the destination and attempt ID of a guest's migration from this host, if it shared the volumes and
// they have been neither exclusive nor released since.
func (hs *History) Outgoing(uuid string) (peer, attempt string) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if s := hs.open[uuid]; s.outgoing() {
		return s.Peer, s.Attempt
	}
	return "", ""
}

// RanSince reports whether a guest has run here since a migration attempt. Polling can miss a short run, so "never"
// requires proof: no prepare hook, or a release hook with the reason "failed".
func (hs *History) RanSince(ctx context.Context, q api.GuestQuery) api.Ran {
	if q.Attempt == "" {
		return api.RanUnknown
	}
	attempts, err := hs.attempts(ctx, q.UUID)
	at := slices.IndexFunc(attempts, func(s *Record) bool { return s.Attempt == q.Attempt && s.Side == model.SideDestination })
	if err != nil || at < 0 {
		return api.RanUnknown
	}
	s := attempts[at]
	confirmed := slices.IndexFunc(s.steps, func(t model.HandoffStep) bool { return t.Step == model.StepConfirmed })
	if s.has(model.StepSwitched) {
		return api.RanThere
	}
	const recent = 100
	calls, err := hs.Journal.HookCalls(ctx, recent, s.Guest) // newest first
	if confirmed < 0 {
		omitsLaterCalls := len(calls) == recent && calls[recent-1].Received.UnixMilli() >= s.steps[0].AtMillis
		if omitsLaterCalls {
			return api.RanUnknown
		}
		// The verdict on its prepare hook may not have been journalled.
		if err != nil || slices.ContainsFunc(calls, func(c api.HookRecord) bool {
			mayHaveStarted := c.UUID == q.UUID && c.Op == api.OpPrepare && c.Verdict != journal.VerdictRefused
			return mayHaveStarted && c.Received.UnixMilli() >= s.steps[0].AtMillis
		}) {
			return api.RanUnknown
		}
		return api.RanNever
	}
	// No other start is allowed while the source shares the volumes, even if the clock was changed.
	own := slices.IndexFunc(calls, func(c api.HookRecord) bool {
		isAllowedStart := c.UUID == q.UUID && c.Op == api.OpPrepare && c.Verdict == journal.VerdictAllowed
		return isAllowedStart && c.Received.UnixMilli() <= s.steps[confirmed].AtMillis
	})
	for i := own - 1; err == nil && i >= 0; i-- {
		switch c := calls[i]; {
		case c.UUID != q.UUID:
		case c.Op == api.OpPrepare: // a later start, whose release hook is unrelated
			return api.RanUnknown
		case c.Op == api.OpRelease && c.Extra == "failed":
			return api.RanNever
		case c.Op == api.OpRelease:
			return api.RanUnknown
		}
	}
	return api.RanUnknown
}

// InProgress reports whether a guest has an open migration record.
func (hs *History) InProgress(uuid string) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return hs.open[uuid] != nil
}

// Restore reopens the unfinished records of guests with holds, and recent ones whose last hold may just have been
// released.
func (hs *History) Restore(ctx context.Context, holds []model.Hold) {
	const late, enough = 500, 50 // steps; a migration has up to ten
	guests := map[string]bool{"": true}
	for _, h := range holds {
		if model.IsGuest(h.Owner) {
			guests[h.Owner] = true
		}
	}
	newest := map[string]*Record{}
	for _, guest := range slices.Sorted(maps.Keys(guests)) {
		limit := enough
		if guest == "" {
			limit = late
		}
		steps, err := hs.Journal.HandoffSteps(ctx, guest, limit)
		if err != nil {
			hs.Log.Error("cannot read the migration history", "err", err)
			return
		}
		found := map[string]*Record{}
		for _, s := range groupAttempts(steps) {
			if s.UUID == guest || guest == "" {
				s.succeed(found[s.UUID])
				found[s.UUID] = s
			}
		}
		maps.Copy(newest, found)
	}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for uuid, s := range newest {
		if hs.open[uuid] == nil && s.current() != nil {
			hs.open[uuid] = s.current()
		}
	}
}

// groupAttempts groups steps into records, oldest first.
func groupAttempts(steps []model.HandoffStep) []*Record {
	type key struct {
		attempt string
		side    model.HandoffSide
	}
	var all []*Record
	byKey := map[key]*Record{}
	for _, t := range steps {
		k := key{t.Attempt, t.Side}
		s := byKey[k]
		if s == nil {
			s = &Record{HandoffStep: t}
			byKey[k] = s
			all = append(all, s)
		}
		s.steps = append(s.steps, t)
	}
	return all
}

func (s *Record) ended() bool { return len(s.steps) > 0 && s.steps[len(s.steps)-1].Step.Last() }

// Reached reports whether the open migration record of a guest contains one of the steps.
func (hs *History) Reached(uuid string, steps ...model.Step) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	s := hs.open[uuid]
	return s != nil && slices.ContainsFunc(steps, s.has)
}
