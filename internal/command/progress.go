package command

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/journal"
)

const (
	keepProgress = 30 * time.Second // between two writes of a command's progress to the journal
	showWait     = 2 * time.Second  // a shorter wait is not worth mentioning
)

// tracker contains the progress of a command. Manager.mu guards it.
type tracker struct {
	estimator
	waits   []*wait // in progress, oldest first
	blocked *wait   // why the last attempt could not conclude the command
}

type wait struct {
	text  string
	since time.Time
}

// trackerOf returns the tracker of a command, which continues from the journal after a restart. The caller holds m.mu.
func (m *Manager) trackerOf(e journal.Entry) *tracker {
	if m.progress[e.ID] == nil {
		m.progress[e.ID] = &tracker{estimator: estimator{shown: e.Progress}}
	}
	return m.progress[e.ID]
}

// note takes a sample of a running command.
func (m *Manager) note(ctx context.Context, e journal.Entry, p model.Progress) {
	now := m.Now()
	m.mu.Lock()
	t := m.trackerOf(e)
	p = t.add(p, now)
	t.blocked = nil
	m.mu.Unlock()
	if now.Sub(e.Progress.At) < keepProgress {
		return
	}
	if _, err := m.Journal.Change(ctx, e.ID, func(e *journal.Entry) error { e.Progress = p; return nil }); err != nil {
		m.Log.Warn("cannot record the progress of a command", "command_id", e.ID, "err", err)
	}
}

// noteBlocked records why a command is neither running nor concluded.
func (m *Manager) noteBlocked(e journal.Entry, reason string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.trackerOf(e).blocked = &wait{text: "waiting" + colon(reason)}
}

// trackWaits returns a context whose waits appear in the progress of a command.
func (m *Manager) trackWaits(ctx context.Context, e journal.Entry) context.Context {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.trackerOf(e)
	return api.WithWaits(ctx, func(what string) func() {
		w := &wait{"waiting for " + what, m.Now()}
		m.mu.Lock()
		defer m.mu.Unlock()
		t.waits = append(t.waits, w)
		return func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			t.waits = slices.DeleteFunc(t.waits, func(other *wait) bool { return other == w })
		}
	})
}

// progressOf returns the latest progress of a command, or what it waits for. It is zero if only the journal knows.
func (m *Manager) progressOf(id int64) model.Progress {
	now := m.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.progress[id]
	if t == nil {
		return model.Progress{}
	}
	for _, w := range append(slices.Clone(t.waits), t.blocked) {
		if w != nil && now.Sub(w.since) >= showWait {
			return model.Progress{Phase: w.text}
		}
	}
	return t.shown
}

// heardProgress takes over the progress that the executor has estimated.
func (m *Manager) heardProgress(e journal.Entry, p *api.Progress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p == nil {
		delete(m.progress, e.ID)
		return
	}
	m.progress[e.ID] = &tracker{estimator: estimator{shown: model.Progress(*p)}}
}
