package hold

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/journal"
)

// Journal stores holds. Its generation changes when the database is recreated.
type Journal interface {
	Holds(context.Context) ([]model.Hold, error)
	ChangeHolds(context.Context, journal.HoldChange) error
	ReplaceHolds(context.Context, []model.Hold) error
	Generation() int
}

// Load reads and returns the journalled holds. It discards those of an earlier boot, because a reboot deactivates
// all volumes. Holds that are already in memory are newer and take precedence.
func (t *Table) Load(ctx context.Context) ([]model.Hold, error) {
	all, err := t.journal.Holds(ctx)
	if err != nil {
		return nil, err
	}
	var expired []model.Hold
	t.mu.Lock()
	for _, h := range all {
		if h.BootID != t.env.BootID {
			expired = append(expired, h)
		} else if _, known := t.holds[KeyOf(h)]; !known {
			t.holds[KeyOf(h)] = h
		}
	}
	t.mu.Unlock()
	unlock := t.lockWrites()
	t.generation = t.journal.Generation()
	unlock()
	t.loaded.Store(true)
	if len(expired) > 0 {
		t.env.Log.Info("discarded holds from a previous boot", "count", len(expired))
	}
	t.Persist(ctx, journal.HoldChange{Delete: expired})
	return all, nil
}

// Loaded reports whether Load has succeeded.
func (t *Table) Loaded() bool { return t.loaded.Load() }

func (t *Table) lockWrites() (unlock func()) {
	t.writeLock <- struct{}{}
	return func() { <-t.writeLock }
}

// Persist writes a change to the journal. A failure is logged, and Flush repairs it.
func (t *Table) Persist(ctx context.Context, change journal.HoldChange) {
	if change.Empty() {
		return
	}
	if err := t.Write(ctx, change); err != nil {
		t.env.Log.Error("cannot write the holds to the journal", "err", err)
	}
}

// Write writes a change to the journal for a caller that must not continue without it.
func (t *Table) Write(ctx context.Context, change journal.HoldChange) error {
	return t.WriteWith(change, func(change journal.HoldChange) error { return t.journal.ChangeHolds(ctx, change) })
}

// WriteWith lets write include a change in its own transaction. write receives the current values of the changed
// holds, so that a delayed write cannot revert a newer one.
func (t *Table) WriteWith(change journal.HoldChange, write func(journal.HoldChange) error) error {
	if len(change.Put)+len(change.Delete) == 0 {
		return write(change)
	}
	defer t.lockWrites()()
	current := journal.HoldChange{Steps: change.Steps}
	t.View(func(s Set) {
		for _, h := range slices.Concat(change.Put, change.Delete) {
			if newest, ok := s.Get(h.Owner, h.Volume); ok {
				current.Put = append(current.Put, newest)
			} else {
				current.Delete = append(current.Delete, h)
			}
		}
	})
	err := write(current)
	if err != nil {
		t.MarkDirty()
	}
	return err
}

// MarkDirty records that the journal has missed a change.
func (t *Table) MarkDirty() { t.dirty.Store(true) }

// Flush rewrites all holds if the journal has missed a change or was recreated. A concurrent change waits for the
// write lock and is written afterwards.
func (t *Table) Flush(ctx context.Context) error {
	defer t.lockWrites()()
	generation := t.journal.Generation()
	if !t.Loaded() || !t.dirty.Swap(false) && t.generation == generation {
		return nil
	}
	if err := t.journal.ReplaceHolds(ctx, slices.Collect(t.All())); err != nil {
		t.MarkDirty()
		return fmt.Errorf("cannot write the holds to the journal: %w", err)
	}
	t.generation = generation
	return nil
}
