package command

import (
	"cmp"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/journal"
)

// setback is the error of an attempt that has left a command without a verdict. The next attempt often meets only its consequences,
// such as a lock that was given up. It is kept in memory; after a restart of the daemon, the history of the command has it.
type setback struct {
	text string
	// isCause is false if the error only leaves an outcome open, or follows a job that may itself have failed.
	isCause bool
}

// keepFirstCause notes the errors of an attempt without a verdict, and adds the first of them to a later failure.
func (m *Manager) keepFirstCause(e journal.Entry, v Verdict, s Status, began, failure error) Verdict {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.tasks[e.ID]
	switch {
	case t == nil:
	case failure == nil && v.Outcome == NotDone:
		v.Reason = t.setback.explain(v.Reason)
	case v.Running: // the command has got past it
		t.setback = setback{}
	case e.Cancelled == "": // later errors can be those of the cancellation
		followsJob := began == nil && e.Backend && s.Where == Ended
		t.setback = t.setback.or(cmp.Or(began, failure), followsJob)
	}
	return v
}

// or returns the setback to keep after another error, which may be nil.
func (s setback) or(err error, followsJob bool) setback {
	if err == nil || s.isCause {
		return s
	}
	kind := api.KindOf(err)
	isOpen := kind == api.KindUnknown || kind == api.KindStuck || kind == api.KindUnreachable
	next := setback{text: api.OneLine(err.Error()), isCause: !isOpen && !followsJob}
	if s.text == "" || next.isCause {
		return next
	}
	return s
}

// explain returns the reason for a failure. It keeps that of the last attempt, which says what the command has left.
func (s setback) explain(reason string) string {
	switch {
	case strings.Contains(reason, s.text):
		return reason
	case reason == "":
		return s.text
	case s.isCause:
		return s.text + "; the retry failed too: " + reason
	}
	return reason + "; an earlier attempt had failed: " + s.text
}
