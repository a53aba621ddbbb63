package alarms

import (
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
)

// sharedHistory is a log that all hosts have at once.
type sharedHistory struct {
	mu      sync.Mutex
	entries []api.LogEntry // newest first
}

func (h *sharedHistory) Record(e api.LogEntry) api.LogEntry {
	h.mu.Lock()
	defer h.mu.Unlock()
	if i := slices.IndexFunc(h.entries, func(other api.LogEntry) bool { return other.ID == e.ID }); i >= 0 {
		return h.entries[i]
	}
	if e.Time.IsZero() {
		e.Time = time.Now()
	}
	h.entries = slices.Insert(h.entries, 0, e)
	return e
}

func (h *sharedHistory) Find(f api.LogFilter, types ...string) ([]api.LogEntry, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	differs := func(e api.LogEntry) bool { return e.Time.Before(f.Since) || !slices.Contains(types, e.Type) }
	return slices.DeleteFunc(slices.Clone(h.entries), differs), nil
}
