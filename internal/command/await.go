package command

import (
	"context"
	"math"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/journal"
)

// AwaitEnd returns when a command has ended, when it cannot be read, or when ctx ends.
func (m *Manager) AwaitEnd(ctx context.Context, id int64) {
	for {
		m.mu.Lock()
		ended := m.ended
		m.mu.Unlock()
		if e, err := m.Journal.Entry(ctx, id); err != nil || e.State.Final() {
			return
		}
		select {
		case <-ended:
		case <-ctx.Done():
			return
		}
	}
}

// announceEnd wakes whatever waits for the end of a command.
func (m *Manager) announceEnd(e journal.Entry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.ended)
	m.ended = make(chan struct{})
	m.wakeQueues()
	m.wakeParent(e)
}

// executing returns the unfinished commands of this host, or none without the journal.
func (m *Manager) executing(ctx context.Context) (all []journal.Entry) {
	tasks, unread := m.Journal.Tasks(ctx)
	tolerate.Log(ctx, "list the unfinished commands", unread)
	for _, t := range tasks {
		if t.Side == model.SideOrigin || t.State.Final() {
			continue
		}
		if e, err := m.Journal.Entry(ctx, t.ID); err == nil {
			all = append(all, e)
		}
	}
	return all
}

// WorksOn reports whether this host executes a command with a target.
func (m *Manager) WorksOn(ctx context.Context, id model.VolumeID) bool {
	return slices.ContainsFunc(m.executing(ctx), func(e journal.Entry) bool {
		return slices.ContainsFunc(m.command(e).Targets, func(t Target) bool { return t.Volume == id })
	})
}

// Executing returns the commands that are known to be in progress on this host.
func (m *Manager) Executing(ctx context.Context) (all []Command) {
	for _, e := range m.executing(ctx) {
		if !lost(e.State) {
			all = append(all, m.command(e))
		}
	}
	return all
}

// AcceptedAfter returns the commands of a type that this host's journal has accepted after a time, in any state.
func (m *Manager) AcceptedAfter(ctx context.Context, kind string, after time.Time) ([]Command, error) {
	rows, err := m.Journal.Commands(ctx, api.CommandFilter{Limit: math.MaxInt32, Since: after, Submitted: true})
	if err != nil {
		return nil, err
	}
	var all []Command
	for _, row := range rows {
		if row.Kind != kind || !row.Created.After(after) {
			continue
		}
		e, err := m.Journal.Entry(ctx, row.ID)
		if err != nil {
			return nil, err
		}
		all = append(all, m.command(e))
	}
	return all, nil
}

// CancelSelected cancels some of the commands of Executing and returns them, without waiting for their end.
func (m *Manager) CancelSelected(ctx context.Context, why string, selected func(Command) bool) (all []Command) {
	for _, c := range m.Executing(ctx) {
		if !selected(c) {
			continue
		}
		if c.Cancelled == "" {
			_, err := m.Cancel(ctx, c.ID, api.CancelRequest{}, why)
			tolerate.Log(ctx, "cancel a command", err) // it has ended, or the cancellation is repeated
		}
		all = append(all, c)
	}
	return all
}

// AwaitSelected checks some of the commands of Executing at once, and returns when they have ended, or when ctx ends.
func (m *Manager) AwaitSelected(ctx context.Context, selected func(Command) bool) {
	var ids []int64
	for _, c := range m.Executing(ctx) {
		if selected(c) {
			m.hint(c.ID)
			ids = append(ids, c.ID)
		}
	}
	for _, id := range ids {
		m.AwaitEnd(ctx, id)
	}
}

// Interrupt cancels the selected commands that this host executes, waits for their end, and reports whether there were any.
func (m *Manager) Interrupt(ctx context.Context, why string, selected func(Command) bool) bool {
	var ids []int64
	for _, e := range m.executing(ctx) {
		if selected(m.command(e)) {
			_, err := m.cancel(ctx, e, why)
			tolerate.Log(ctx, "cancel a command", err) // it has ended, or the cancellation is repeated
			ids = append(ids, e.ID)
		}
	}
	for _, id := range ids {
		m.AwaitEnd(ctx, id)
	}
	return len(ids) > 0
}
