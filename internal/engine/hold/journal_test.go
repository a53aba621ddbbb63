package hold_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/journal"
)

func TestDelayedWriteUsesCurrentHolds(t *testing.T) {
	changed, again, gone := enginetest.Hold("vm1", "a", model.PhaseLent), enginetest.Hold("vm1", "b", model.PhaseHeld), enginetest.Hold("vm1", "c", model.PhaseHeld)
	old := journal.HoldChange{Put: []model.Hold{enginetest.Hold("vm1", "a", model.PhaseHeld), gone}, Delete: []model.Hold{again}, Steps: []model.HandoffStep{{}}}
	var written journal.HoldChange
	require.NoError(t, enginetest.NewHost().Holds(changed, again).WriteWith(old, func(c journal.HoldChange) error {
		written = c
		return nil
	}))
	assert.Equal(t, journal.HoldChange{Put: []model.Hold{changed, again}, Delete: []model.Hold{gone}, Steps: old.Steps}, written)
}

type interceptedJournal struct {
	hold.Journal
	replace func([]model.Hold) error
}

func (j *interceptedJournal) ReplaceHolds(_ context.Context, all []model.Hold) error {
	return j.replace(all)
}

func TestFlushRepairsFailedWrite(t *testing.T) {
	h := enginetest.NewHost()
	j := &interceptedJournal{Journal: h.Journal(t)}
	table := hold.NewTable(h.Env, j)
	_, err := table.Load(t.Context())
	require.NoError(t, err)
	failure, attempts := errors.New("disk full"), 0
	j.replace = func(all []model.Hold) error {
		attempts++
		assert.Equal(t, table.HoldsBy("vm1"), all) // deadlocks if Flush holds the state mutex
		return failure
	}
	change := table.Update(func(tx *hold.Tx) { tx.Apply(hold.Acquire, enginetest.Hold("vm1", "a", "")) })
	require.Error(t, table.WriteWith(change, func(journal.HoldChange) error { return failure }))
	require.ErrorContains(t, table.Flush(t.Context()), "disk full")
	failure = nil
	require.NoError(t, table.Flush(t.Context()))
	require.NoError(t, table.Flush(t.Context()))
	assert.Equal(t, 2, attempts)
}

func TestLoadDropsEarlierBoot(t *testing.T) {
	h := enginetest.NewHost()
	j, current, expired := h.Journal(t), enginetest.Hold("vm1", "a", model.PhaseHeld), enginetest.Hold("vm1", "b", model.PhaseHeld)
	expired.BootID = "earlier"
	require.NoError(t, j.ReplaceHolds(t.Context(), []model.Hold{current, expired}))
	table := hold.NewTable(h.Env, j)
	_, err := table.Load(t.Context())
	require.NoError(t, err)
	stored, err := j.Holds(t.Context())
	require.NoError(t, err)
	require.Len(t, stored, 1)
	assert.Equal(t, "vg/a", stored[0].Name)
	assert.Equal(t, stored, table.HoldsBy("vm1"))
}
