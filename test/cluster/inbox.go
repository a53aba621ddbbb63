package cluster

import (
	"context"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/service/notify"
)

// Inbox receives the events of all hosts, as "TYPE KEY" or "restarted GUEST".
type Inbox struct {
	mu       sync.Mutex
	events   []string
	texts    []string
	critical sync.Map // see Critical, by key
}

func (in *Inbox) send(_ context.Context, _ notify.Target, m notify.Message) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, e := range m.Events {
		if e.Alarm != nil {
			e.Guest = e.Alarm.Key
			in.critical.Store(e.Alarm.Key, e.Type == notify.Raised && e.Alarm.Severity == api.SeverityCritical)
		}
		in.events = append(in.events, e.Type+" "+e.Guest)
		in.texts = append(in.texts, e.Text)
	}
	return nil
}

// All returns the events so far.
func (in *Inbox) All() []string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.events)
}

// Texts returns those of the events so far.
func (in *Inbox) Texts() []string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.texts)
}

// Critical reports whether one of the alarms has been raised as critical, and not cleared.
func (in *Inbox) Critical(keys ...string) bool {
	return slices.ContainsFunc(keys, func(key string) bool {
		active, _ := in.critical.Load(key)
		return active == true
	})
}
