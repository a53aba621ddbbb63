package health

import (
	"maps"
	"strings"

	"virtlvm/internal/base/model"
)

// Change labels the counter of LVM commands.
type Change struct {
	Kind  string // "activate", "deactivate", "convert", ...
	Cause string // "hook", "operator", "peer", "reconcile" or "other"
	State string // see model.CommandState
}

// CountPass counts a reconciliation pass by its outcome.
func (b *Board) CountPass() {
	outcome := "ok"
	if len(b.Problems()) > 0 {
		outcome = "problems"
	} else if len(b.Pending()) > 0 {
		outcome = "pending"
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.passes[outcome]++
}

// CountChange counts an LVM command. The cause is reduced to a fixed set of labels.
func (b *Board) CountChange(kind, cause string, state model.CommandState) {
	c := Change{kind, "other", string(state)}
	for _, label := range []string{"hook", "operator", "peer", "reconcile"} {
		if strings.HasPrefix(cause, label) {
			c.Cause = label
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changes[c]++
}

// Counters returns the totals since the daemon started.
func (b *Board) Counters() (passes map[string]int, changes map[Change]int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.passes), maps.Clone(b.changes)
}
