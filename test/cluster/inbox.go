package cluster

import (
	"context"
	"slices"
	"sync"

	"virtlvm/internal/daemon/notify"
)

// Inbox receives the events of all hosts, as "TYPE KEY" or "restarted GUEST".
type Inbox struct {
	mu     sync.Mutex
	events []string
}

func (in *Inbox) send(_ context.Context, _ notify.Target, m notify.Message) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, e := range m.Events {
		if e.Alarm != nil {
			e.Guest = e.Alarm.Key
		}
		in.events = append(in.events, e.Type+" "+e.Guest)
	}
	return nil
}

// All returns the events so far.
func (in *Inbox) All() []string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.events)
}
