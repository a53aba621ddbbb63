package command

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/journal"
)

// queuePosition is where an accepted command stands among the earlier ones of its type that have one of its targets; see
// model.Target.Queued. The journal is the queue, so the commands start in the order of their acceptance.
type queuePosition struct {
	head  journal.Task // the oldest of them that has not ended; its ID is 0 if there is none
	moved time.Time    // when the head was last seen to change, or else when the command was accepted
}

func (p queuePosition) waits() bool { return p.head.ID != 0 }

// position returns the present position of a command that has not started.
func (m *Manager) position(ctx context.Context, e journal.Entry) (queuePosition, error) {
	head, err := m.Journal.QueueHead(ctx, e)
	if err != nil {
		return queuePosition{}, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	now := queuePosition{head: head, moved: e.Created}
	t := m.tasks[e.ID]
	if t == nil {
		return now, nil
	}
	if before := t.position; before.waits() {
		now.moved = before.moved
		if before.head.ID != head.ID {
			now.moved = m.Now()
		}
		t.carried.view = nil // the commands ahead have changed what the plan has read
		m.trackerOf(e).blocked = nil
	}
	t.position = now
	return now, nil
}

// waitInQueue keeps a command waiting for as long as its queue moves.
func (m *Manager) waitInQueue(ctx context.Context, e journal.Entry, p queuePosition) (pause time.Duration, keep bool) {
	needsPerson := p.head.State == model.StateReconcileSkip
	isStalled := m.Now().Sub(p.moved) > beginWithin
	if needsPerson || isStalled || m.overdue(e) {
		failure := Failure("it has waited for command %d (%s), which has not ended; nothing was changed; see %s",
			p.head.ID, p.head.State, api.Advise("virtlvm command show %d", p.head.ID))
		return m.end(ctx, e, failure)
	}
	m.noteBlocked(e, fmt.Sprintf("command %d comes first", p.head.ID))
	return longestLook, true
}

// wakeQueues makes the waiting commands look at their position. The caller holds m.mu.
func (m *Manager) wakeQueues() {
	for _, t := range m.tasks {
		if t.position.waits() {
			t.due = m.Now()
			t.again = t.busy
			m.poke()
		}
	}
}
