package command

import "context"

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

func (m *Manager) announceEnd() {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.ended)
	m.ended = make(chan struct{})
}
