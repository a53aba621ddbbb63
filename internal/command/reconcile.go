package command

import (
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/journal"
)

// early is how long it is until the next attempt. No pause is longer than longestPause: what is further
// away was written before the clock was set back.
func (m *Manager) early(next time.Time) time.Duration {
	if early := next.Sub(m.Now()); early <= longestPause {
		return max(early, 0)
	}
	return 0
}

// reconcileLocally looks what became of a command of this host that was interrupted or timed out.
//
// A command that another host has asked for is reconciled there; here it stays as it is until
// what can be seen here decides. If its origin is dead, and for a command of this host alone,
// it is reconciled here: a limited number of attempts with growing pauses, then a person. So is
// one that its origin does not know any more, and one that waits for a word of its origin in vain.
func (m *Manager) reconcileLocally(ctx context.Context, e journal.Entry) (time.Duration, bool) {
	if early := m.early(e.Next); early > 0 {
		return early, true
	}
	look := func(e journal.Entry) (Verdict, error) {
		v, _, err := m.judge(ctx, e, nil)
		return v, err
	}
	if e.Side == model.SideExecutor {
		dead := m.dead(ctx, e.Origin, e.PeerGeneration)
		var why string
		if e, why = m.mustWait(ctx, e, dead); why != "" {
			look = func(journal.Entry) (Verdict, error) { return Verdict{Outcome: NotYet, Reason: why}, nil }
		}
		if dead || isReconcile(e.State) {
			return m.reconcile(ctx, e, look)
		}
		v, err := look(e)
		if ctx.Err() != nil {
			return 0, true
		}
		if err == nil && v.Outcome != NotYet {
			return m.end(ctx, e, v)
		}
		if e.Attempts+1 < maxAttempts || (why == "" && !m.forgotten(ctx, e)) {
			return m.attempted(ctx, e, reasonOf(v, err))
		}
	}
	return m.reconcile(ctx, e, look)
}

// mustWait says why a command without a backend is not gone on with yet: since it was
// interrupted this host was down, and its origin may have found out by itself, and have told
// somebody, that it has failed. It must not be done after that. Where nobody waits for it any more, since
// its origin is dead or says so, it is taken for cancelled: what there is of it is judged or undone.
func (m *Manager) mustWait(ctx context.Context, e journal.Entry, dead bool) (journal.Entry, string) {
	if e.Backend || e.BootID == m.BootID {
		return e, ""
	}
	const down = "this host was restarted, and "
	nobody := e.Origin + " is dead"
	if !dead {
		answer, err := api.CallCommandNotice.Do(ctx, m.peers(), e.Origin, api.PeerCommandNotice{Sequences: []int64{e.Sequence}})
		switch {
		case err != nil && m.awaited(e):
			return e, ""
		case err != nil:
			return e, fmt.Sprintf(down+"%s has not confirmed that the command should resume: %s", e.Origin, api.OneLine(err.Error()))
		case slices.Contains(answer.Ended, e.Sequence):
			return e, fmt.Sprintf(down+"%s is determining the outcome", e.Origin)
		case !slices.Contains(answer.Gone, e.Sequence):
			return e, ""
		}
		nobody = e.Origin + " is no longer waiting for the command"
	}
	if e.Cancelled != "" {
		return e, ""
	}
	cancelled, err := m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error { e.Cancelled = down + nobody; return nil })
	if err != nil {
		return e, api.OneLine(err.Error())
	}
	return cancelled, ""
}

// awaits notes that the origin of a command has asked about it, and leaves it to this host.
func (m *Manager) awaits(id int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.tasks[id]; t != nil {
		t.awaited = m.Now()
	}
}

// awaited reports whether the origin of a command has done so since the last attempt: what it said long ago may not
// be so any more.
func (m *Manager) awaited(e journal.Entry) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.tasks[e.ID]
	return t != nil && !t.awaited.IsZero() && t.awaited.After(e.Next.Add(-pauseAfter(e.Attempts)))
}

// forgotten reports whether the origin of a command says that it does not wait for it any more.
func (m *Manager) forgotten(ctx context.Context, e journal.Entry) bool {
	answer, err := api.CallCommandNotice.Do(ctx, m.peers(), e.Origin, api.PeerCommandNotice{Sequences: []int64{e.Sequence}})
	return err == nil && slices.Contains(answer.Gone, e.Sequence)
}

func isReconcile(s model.CommandState) bool {
	return s == model.StateReconcileRetry || s == model.StateReconcileFailed
}

// reconcile makes one attempt with look, and writes what came of it.
func (m *Manager) reconcile(ctx context.Context, e journal.Entry, look func(journal.Entry) (Verdict, error)) (time.Duration, bool) {
	if isReconcile(e.State) && e.Attempts >= maxAttempts {
		return m.giveUp(ctx, e, e.Why)
	}
	e, err := m.move(ctx, e, model.StateReconciling, fmt.Sprintf("attempt %d of %d", e.Attempts+1, maxAttempts), func(e *journal.Entry) { e.Attempts++ })
	if err != nil {
		return lookPause, true
	}
	v, err := look(e)
	if ctx.Err() != nil {
		return 0, true // the next daemon looks
	}
	if err == nil && v.Outcome != NotYet {
		return m.end(ctx, e, v)
	}
	next := model.StateReconcileRetry
	why := v.Reason
	if err != nil {
		next = model.StateReconcileFailed
		why = api.OneLine(err.Error())
	}
	pause := pauseAfter(e.Attempts)
	e, err = m.move(ctx, e, next, why, func(e *journal.Entry) {
		e.Next = m.Now().Add(pause)
		if err == nil && v.Running { // it is not given up, however long that takes
			e.Attempts = min(e.Attempts, maxAttempts-1)
		}
	})
	if err != nil {
		return lookPause, true
	}
	if e.Attempts >= maxAttempts {
		return m.giveUp(ctx, e, why)
	}
	return pause, true
}

// giveUp leaves a command to a person. One of another host goes on being asked for now and
// then: its answer may come after all.
func (m *Manager) giveUp(ctx context.Context, e journal.Entry, why string) (time.Duration, bool) {
	e, err := m.move(ctx, e, model.StateReconcileSkip, fmt.Sprintf("gave up after %d attempts%s", e.Attempts, colon(why)), func(e *journal.Entry) { e.Next = time.Time{} })
	if err != nil {
		return lookPause, true
	}
	m.Log.Error("cannot determine a command's outcome", "command_id", e.ID, "kind", e.Kind, "why", e.Why, "remedy", m.resolveCommand(e.ID))
	return longestPause, e.Side == model.SideOrigin
}

// resolveTemplate is how a verdict asks for a decision. The verdict may be shown on another host, where the ID differs.
const resolveTemplate = "'virtlvm command resolve ID'"

func (m *Manager) resolveCommand(id int64) string {
	return api.Advise("virtlvm command resolve %d --host %s --as RESULT --reason TEXT", id, m.Host).String()
}

// dead reports whether another host is dead since it had that generation.
func (m *Manager) dead(ctx context.Context, host, generation string) bool {
	return m.Hosts != nil && m.Hosts.Dead(ctx, host, generation)
}
