package command

import (
	"cmp"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/journal"
)

// setback is the error of an attempt that has left a command without a verdict. The next attempt often meets only its consequences,
// such as a lock that was given up. It is kept in memory; after a restart of the daemon, the history of the command has it.
type setback struct {
	text api.Text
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
		v = t.setback.explain(v)
	case v.Running: // the command has got past it
		t.setback = setback{}
	case e.Cancelled == "": // later errors can be those of the cancellation
		followsJob := began == nil && e.Backend && s.State == Ended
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
	text := api.Text{Message: api.OneLine(err.Error()), Remedies: api.RemediesOf(err)}
	next := setback{text: text, isCause: !isOpen && !followsJob}
	if s.text.Message == "" || next.isCause {
		return next
	}
	return s
}

// explain adds the setback to a failure. It keeps the reason of the last attempt, which says what the command has left.
func (s setback) explain(v Verdict) Verdict {
	switch {
	case v.repeats(s.text.Message):
		return v.withLines(v.lines(), s.text.Remedies)
	case v.Reason == "":
		return v.WithNote(s.text)
	case s.isCause:
		retry := v.withPreface("the retry failed too")
		return v.withLines(slices.Concat([]string{s.text.Message}, retry.lines()), s.text.Remedies)
	}
	return v.WithNote(api.Textf("an earlier attempt had failed: %s", s.text))
}
