// Package hold stores the holds of this host. A hold records that an owner (a guest, a command or an operator) needs
// a volume. Memory is authoritative while the daemon runs, and the journal follows it.
package hold

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
)

// Table owns the holds and the state mutex. Code that runs under the mutex, in a callback or a loop over All, must
// not perform I/O or call the Table.
type Table struct {
	env   *env.Env
	mu    sync.Mutex
	holds map[Key]model.Hold

	journal    Journal
	writeLock  chan struct{} // serializes journal writes; acquired before mu
	generation int           // of the database that contains the holds; guarded by writeLock
	loaded     atomic.Bool
	dirty      atomic.Bool // a journal write has failed
}

// NewTable returns an empty table; see Load.
func NewTable(e *env.Env, j Journal) *Table {
	return &Table{env: e, journal: j, holds: map[Key]model.Hold{}, writeLock: make(chan struct{}, 1)}
}

// View calls read under the state mutex.
func (t *Table) View(read func(Set)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	read(Set{t.env, t.holds})
}

// Update calls change under the state mutex and returns what the caller must write to the journal.
func (t *Table) Update(change func(*Tx)) journal.HoldChange {
	t.mu.Lock()
	defer t.mu.Unlock()
	tx := Tx{Set: Set{t.env, t.holds}}
	change(&tx)
	return tx.change
}

// Commit is Update followed by Persist.
func (t *Table) Commit(ctx context.Context, change func(*Tx)) journal.HoldChange {
	c := t.Update(change)
	t.Persist(ctx, c)
	return c
}

// ApplyWhere applies an event to the matching holds and persists them.
func (t *Table) ApplyWhere(ctx context.Context, e Event, match func(model.Hold) bool) {
	t.Commit(ctx, func(tx *Tx) {
		for h := range tx.All() {
			if match(h) {
				tx.Apply(e, h)
			}
		}
	})
}

// All iterates over the holds under the state mutex.
func (t *Table) All() iter.Seq[model.Hold] {
	return func(yield func(model.Hold) bool) { t.View(func(s Set) { s.All()(yield) }) }
}

// Any reports whether any hold matches.
func (t *Table) Any(match func(model.Hold) bool) bool {
	for h := range t.All() {
		if match(h) {
			return true
		}
	}
	return false
}

// Where returns the matching holds, sorted by owner and volume name.
func (t *Table) Where(match func(model.Hold) bool) (all []model.Hold) {
	for h := range t.All() {
		if match(h) {
			all = append(all, h)
		}
	}
	return sorted(all)
}

func sorted(all []model.Hold) []model.Hold {
	slices.SortFunc(all, func(a, b model.Hold) int { return strings.Compare(a.Owner+a.Name, b.Owner+b.Name) })
	return all
}

// withKeys is Where for a condition on the keys. It does not copy the other holds, and passes call it for each guest.
func (t *Table) withKeys(match func(Key) bool) (all []model.Hold) {
	t.View(func(s Set) {
		for key := range s.holds {
			if match(key) {
				all = append(all, s.holds[key])
			}
		}
	})
	return sorted(all)
}

// HoldsOf returns the holds on a volume.
func (t *Table) HoldsOf(id model.VolumeID) []model.Hold {
	return t.withKeys(func(k Key) bool { return k.Volume == id })
}

// HoldsBy returns the holds of an owner.
func (t *Table) HoldsBy(owner string) []model.Hold {
	return t.withKeys(func(k Key) bool { return k.Owner == owner })
}

// VGs returns the sorted names of the VGs in which an owner has holds. An empty owner matches all.
func (t *Table) VGs(owner string) []string {
	vgs := map[string]bool{}
	for h := range t.All() {
		if owner == "" || h.Owner == owner {
			vgs[h.VG()] = true
		}
	}
	return slices.Sorted(maps.Keys(vgs))
}

// Unchanged reports whether a hold still has the same phase and grant.
func (t *Table) Unchanged(h model.Hold) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	current := t.holds[KeyOf(h)]
	return current.Phase == h.Phase && current.Grant == h.Grant
}

// Pulse returns once the state mutex is available. The watchdog uses it to detect a deadlock.
func (t *Table) Pulse() { t.View(func(Set) {}) }
