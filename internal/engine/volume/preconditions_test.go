package volume

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
)

func newObserver(h *enginetest.Host) *inventory.Observer {
	return inventory.NewObserver(inventory.ObserverDeps{
		Env: h.Env, Health: health.NewBoard(h.Env), LVM: h, Leases: h,
		Queues: executor.NewQueues(executor.QueuesDeps{Env: h.Env}), ClaimBackend: &locking.ClaimBackend{Env: h.Env},
	})
}

func TestResizeAndRemovePreconditions(t *testing.T) {
	w, v := activation.Owner{Key: "1"}, enginetest.Volume("a")
	for _, tt := range []struct {
		owner              string
		mode               model.LockMode
		open               int
		grow, shrink, sole bool
	}{
		{w.ID(), model.ModeEX, 0, true, true, true},
		{w.ID(), model.ModeEX, 1, true, false, false},
		{"vm1", model.ModeEX, 0, true, false, false},
		{"vm1", model.ModeSH, 0, false, false, false},
		{model.OwnerOperator, model.ModeEX, 0, false, false, false},
	} {
		h := enginetest.NewHost()
		h.Modes["a"], h.Open = tt.mode, map[string]int{v.ID.DMUUID(): tt.open}
		ed := &Editor{Holds: h.Holds(enginetest.Hold(tt.owner, "a", model.PhaseHeld)), Observer: newObserver(h), Verifier: &activation.Verifier{Env: h.Env, LVM: h}}
		assert.Equal(t, tt.grow, ed.resizable(t.Context(), w.ID(), v, false) == nil, "%+v", tt)
		assert.Equal(t, tt.shrink, ed.resizable(t.Context(), w.ID(), v, true) == nil, "%+v", tt)
		assert.Equal(t, tt.sole, ed.SoleUser(t.Context(), w, v) == nil, "%+v", tt)
	}
}

func TestOnlyOwnIncompleteVolumeIsRemovable(t *testing.T) {
	v := model.Volume{Tags: []string{model.TagCommand + "1"}}
	assert.False(t, createdBy(v, "1"))
	v.Tags = append(v.Tags, model.TagIncomplete+"1")
	assert.True(t, createdBy(v, "1"))
	assert.False(t, createdBy(v, "2"))
}
