package hold_test

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/hold"
)

func TestTransitions(t *testing.T) {
	const same = hold.State("")
	events := []hold.Event{hold.Allow, hold.Prepare, hold.Observe, hold.Share, hold.EndMigration, hold.Release}
	for from, tt := range map[hold.State]struct {
		path []hold.Event
		to   [6]hold.State // by event
	}{
		hold.Absent:           {},
		hold.Acquiring:        {[]hold.Event{hold.Acquire}, [6]hold.State{hold.Starting, same, hold.Active, hold.MigratingOut, same, hold.Releasing}},
		hold.Starting:         {[]hold.Event{hold.Acquire, hold.Allow}, [6]hold.State{same, same, hold.Active, hold.MigratingOut, same, hold.Releasing}},
		hold.Active:           {[]hold.Event{hold.Acquire, hold.Observe}, [6]hold.State{same, same, same, hold.MigratingOut, same, hold.Releasing}},
		hold.MigratingOut:     {[]hold.Event{hold.Acquire, hold.Share}, [6]hold.State{same, same, same, same, hold.Active, hold.Releasing}},
		hold.IncomingReserved: {[]hold.Event{hold.Reserve}, [6]hold.State{same, hold.IncomingPrepared, hold.MigratingIn, same, same, hold.Releasing}},
		hold.IncomingPrepared: {[]hold.Event{hold.Reserve, hold.Prepare}, [6]hold.State{same, same, hold.MigratingIn, same, same, hold.Releasing}},
		hold.MigratingIn:      {[]hold.Event{hold.Reserve, hold.Observe}, [6]hold.State{same, hold.IncomingPrepared, same, same, hold.Active, hold.Releasing}},
		hold.Releasing:        {path: []hold.Event{hold.Acquire, hold.Release}},
	} {
		for i, event := range events {
			enginetest.NewHost().Holds().Update(func(tx *hold.Tx) {
				fresh := tx.New("guest", "vm1", model.Need{Volume: enginetest.Volume("a")})
				h := fresh
				for _, step := range tt.path {
					h = tx.Apply(step, h)
				}
				assert.Equal(t, from, hold.StateOf(h))
				assert.Equal(t, cmp.Or(tt.to[i], from), hold.StateOf(tx.Apply(event, h)), "%s in state %s", event, from)
				assert.Equal(t, hold.Acquiring, hold.StateOf(tx.Apply(hold.Acquire, fresh)))
				assert.Equal(t, h, tx.Apply(hold.Rollback, h))
			})
		}
	}
}

func TestAmendKeepsState(t *testing.T) {
	h := enginetest.Hold("vm1", "a", model.PhaseEnding)
	table := enginetest.NewHost().Holds(h)
	h.Phase, h.Name = model.PhaseHeld, "vg/renamed"
	table.Update(func(tx *hold.Tx) { tx.Amend(h) })
	h.Phase = model.PhaseEnding
	assert.Equal(t, []model.Hold{h}, table.HoldsBy("vm1"))
}

func TestConflict(t *testing.T) {
	for _, tt := range []struct {
		owner    string
		phase    model.Phase
		lock     model.LockMode
		conflict bool
	}{
		{"vm1", model.PhaseHeld, model.ModeEX, false},
		{"vm2", model.PhaseHeld, model.ModeOff, true},
		{"vm2", model.PhaseEnding, model.ModeEX, true},
		{"vm2", model.PhaseEnding, model.ModeOff, false},
		{model.OwnerOperator, model.PhaseHeld, model.ModeEX, false},
		{model.Process{PID: 7}.Owner(), model.PhaseHeld, model.ModeEX, false},
		{model.OwnerRetained, model.PhaseHeld, model.ModeEX, false},
		{model.CommandOwner("1", ""), model.PhaseHeld, model.ModeEX, true},
		{model.CommandOwner("1", "vm1"), model.PhaseHeld, model.ModeEX, false},
	} {
		enginetest.NewHost().Holds(enginetest.Hold(tt.owner, "a", tt.phase)).View(func(s hold.Set) {
			err := s.Conflict("vm1", model.Need{Volume: enginetest.Volume("a"), Role: model.RoleReadOnly}, model.Actual{Lock: tt.lock})
			assert.Equal(t, tt.conflict, err != nil, "%+v", tt)
		})
	}
}
