package status

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
)

func TestDriftIgnoresOwnCommands(t *testing.T) {
	dr := &Drift{Activity: executor.NewActivity()}
	scan := func(active ...model.Volume) *deviceScan {
		s := &deviceScan{at: dr.Activity.Tick(), vgs: map[string]string{"vg": "vg"}, active: map[model.VolumeID]string{}}
		for _, v := range active {
			s.active[v.ID] = v.Name()
		}
		return s
	}
	removed, added, own := enginetest.Volume("a"), enginetest.Volume("b"), enginetest.Volume("c")
	before := scan(removed)
	dr.Activity.Begin([]model.Volume{own})
	on, off := dr.changed(before, scan(added, own))
	assert.Equal(t, []model.VolumeID{added.ID}, on)
	assert.Equal(t, []model.VolumeID{removed.ID}, off)
}

func TestViewsOfHolds(t *testing.T) {
	h := enginetest.NewHost()
	rp := &Reporter{Signals: env.NewSignals(), Health: health.NewBoard(h.Env), Holds: h.Holds(
		enginetest.Hold("vm2", "a", model.PhaseEnding), enginetest.Hold("vm1", "a", model.PhaseLent), enginetest.Hold(model.OwnerRetained, "b", model.PhaseHeld),
	)}
	assert.Equal(t, api.HoldCounts{Exclusive: 1, Shared: 1, Ending: 1, Retained: 1}, rp.Summary().Holds)
	var held, foreign api.Volume
	rp.addHolds(&held, enginetest.Volume("a"), rp.holdsByVolume()[enginetest.Volume("a").ID], model.Actual{Active: true})
	assert.Equal(t, api.Volume{Wanted: "sh", Guests: []string{"vm1", "vm2"}}, held)
	rp.addHolds(&foreign, enginetest.Volume("c"), rp.holdsByVolume()[enginetest.Volume("c").ID], model.Actual{Active: true})
	assert.Contains(t, foreign.Note, "outside virtlvm")
}
