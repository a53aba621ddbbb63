package handoff

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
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
}

// NewHistory returns an initialized History.
func NewHistory(d HistoryDeps) *History {
	return &History{HistoryDeps: d, open: map[string]*Record{}}
}

// Record is a live migration under way, as far as this host takes part: it is told, step by
// step, for those who want to know how it went. One decision is made by it: whether a guest has run
// on the destination, see checkLeftover.
type Record struct {
	model.HandoffStep // what all its steps have in common
	steps             []model.HandoffStep
	busy              bool // the request or the hook call that asks is not answered yet
}

func (s *Record) has(step model.Step) bool {
	for _, t := range s.steps {
		if t.Step == step {
			return true
		}
	}
	return false
}

// Begin begins the story of a migration, which the destination gives its name. An older
// one of the guest has ended.
func (hs *History) Begin(side model.HandoffSide, uuid, guest, peer, attempt string) *Record {
	if !ValidID(attempt) {
		attempt = rand.Text()
	}
	s := &Record{busy: true, HandoffStep: model.HandoffStep{Attempt: attempt, UUID: uuid, Guest: guest, Side: side, Peer: peer}}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.open[uuid] = s
	return s
}

// ValidID: a name as hosts give them to grants and tries (rand.Text).
func ValidID(s string) bool {
	return len(s) >= 16 && len(s) <= 64 && strings.Trim(s, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
}

// AddStep adds a step to the story of a guest, once. It is written together with whatever
// is done next for the same cause, or at its end; at once where there is none.
func (hs *History) AddStep(ctx context.Context, uuid string, step model.Step, detail string) {
	hs.addStepAt(ctx, uuid, "", step, detail, hs.Now().UnixMilli())
}

// addStepAt is tell with a time, for one try alone if it is named: what was seen of an older
// one must not be told of the next.
func (hs *History) addStepAt(ctx context.Context, uuid, attempt string, step model.Step, detail string, at int64) {
	hs.mu.Lock()
	s := hs.open[uuid]
	if s == nil || s.has(step) || attempt != "" && (s.Attempt != attempt || s.busy) {
		hs.mu.Unlock()
		return
	}
	t := s.HandoffStep
	t.Step, t.Detail, t.AtMillis = step, message.OneLine(detail), at
	s.steps = append(s.steps, t)
	if step.Last() {
		delete(hs.open, uuid)
	}
	hs.mu.Unlock()
	hs.Log.Info("live migration", "guest", t.Guest, "side", t.Side, "peer", t.Peer, "step", step, "detail", t.Detail)
	if c := executor.CauseOf(ctx); c.Record {
		c.AddStep(t)
		return
	}
	hs.Holds.Persist(ctx, store.HoldChange{Steps: []model.HandoffStep{t}})
}

// EndRequest ends the question of a story; what the rest of it brings is seen by looking.
func (hs *History) EndRequest(s *Record) {
	s.busy = false
}

// AttemptOf is the name of the migration of a guest that is under way or not told to its end, "" if
// there is none.
func (hs *History) AttemptOf(uuid string) string {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if s := hs.open[uuid]; s != nil {
		return s.Attempt
	}
	return ""
}

// RanSince answers whether a guest has run here since a migration that its source asks about. No look
// need have seen it run: that it has not is sure only where it never came to `prepare`, or by libvirt's
// word, which is "failed" in the `release` of a guest that has not arrived.
func (hs *History) RanSince(ctx context.Context, q api.GuestQuery) api.Ran {
	if q.Attempt == "" {
		return api.RanUnknown
	}
	tries, err := hs.attempts(ctx, q.UUID)
	at := slices.IndexFunc(tries, func(s *Record) bool { return s.Attempt == q.Attempt && s.Side == model.SideDestination })
	if err != nil || at < 0 {
		return api.RanUnknown
	}
	s := tries[at]
	confirmed := slices.IndexFunc(s.steps, func(t model.HandoffStep) bool { return t.Step == model.StepConfirmed })
	if s.has(model.StepSwitched) {
		return api.RanThere
	}
	calls, err := hs.Journal.HookCalls(ctx, 100, s.Guest) // the newest first
	if confirmed < 0 {
		// What became of its `prepare` may not have been written.
		if err != nil || slices.ContainsFunc(calls, func(c api.HookRecord) bool {
			return c.UUID == q.UUID && c.Op == "prepare" && c.Verdict != store.VerdictRefused && c.Received.UnixMilli() >= s.steps[0].AtMillis
		}) {
			return api.RanUnknown
		}
		return api.RanNever
	}
	// Its own was allowed. Another start is not while the source has its share, whatever the clock said then.
	own := slices.IndexFunc(calls, func(c api.HookRecord) bool {
		return c.UUID == q.UUID && c.Op == "prepare" && c.Verdict == store.VerdictAllowed && c.Received.UnixMilli() <= s.steps[confirmed].AtMillis
	})
	for i := own - 1; err == nil && i >= 0; i-- {
		switch c := calls[i]; {
		case c.UUID != q.UUID:
		case c.Op == "prepare": // a start after a power cut, whose `release` says nothing of the migration
			return api.RanUnknown
		case c.Op == "release" && c.Extra == "failed":
			return api.RanNever
		case c.Op == "release":
			return api.RanUnknown
		}
	}
	return api.RanUnknown
}

// InProgress: a live migration of the guest is under way or not told to its end.
func (hs *History) InProgress(uuid string) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return hs.open[uuid] != nil
}

// Restore goes on with the stories that have not ended: those of guests with holds, and
// of late those whose last hold may just have gone.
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
			hs.Log.Error("cannot read how the last migrations went", "err", err)
			return
		}
		for _, s := range groupAttempts(steps) {
			if s.UUID == guest || guest == "" {
				newest[s.UUID] = s
			}
		}
	}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for uuid, s := range newest {
		if hs.open[uuid] == nil && !s.ended() {
			hs.open[uuid] = s
		}
	}
}

// groupAttempts sorts steps by the try they belong to, oldest first.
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
