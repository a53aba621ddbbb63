package command

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/journal"
)

// maxWarnings limits the warnings of one command. Its sub-commands keep theirs.
const maxWarnings = 200

// withCrashes reports the guests that have crashed during a command: in the reason for a failure, and otherwise as warnings.
func (m *Manager) withCrashes(ctx context.Context, e journal.Entry, v Verdict) Verdict {
	if m.Crashes == nil || !e.Side.Runs() {
		return v
	}
	for _, w := range m.Crashes(ctx, m.command(e)) {
		if v.Outcome == Done {
			api.Warn(m.recordWarnings(ctx, e), w.Code, w.Host, "%s", w.Text())
		} else {
			v = v.WithNote(w.Text())
		}
	}
	return v
}

// recordWarnings returns a context whose warnings are journalled at once, so that they survive a restart.
func (m *Manager) recordWarnings(ctx context.Context, e journal.Entry) context.Context {
	return api.WithWarnings(ctx, func(w api.Warning) {
		wanted := func(e *journal.Entry) bool {
			return !e.State.Final() && len(e.Warnings) < maxWarnings && !slices.ContainsFunc(e.Warnings, w.Repeats)
		}
		if !wanted(&e) {
			return
		}
		if _, err := m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error {
			if wanted(e) {
				e.Warnings = append(e.Warnings, w)
			}
			return nil
		}); err != nil {
			m.Log.Warn("cannot record a warning", "command_id", e.ID, "warning", w.Message, "err", err)
		}
	})
}
