package handoff

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/running"
)

func TestGrantCoversOneJob(t *testing.T) {
	job := running.Job{Async: running.JobOut, Started: 1234567890}
	grant := NewGrant(job, "kvm-b")
	assert.True(t, ValidID(grant.ID))
	assert.True(t, Granted(grant, job))
	job.Started++
	assert.False(t, Granted(grant, job))
	job.Phase = "postcopy_failed"
	assert.True(t, Granted(grant, job))
}

func TestMigrationOver(t *testing.T) {
	for _, tt := range []struct {
		guest               running.Guest
		source, destination bool
	}{
		{running.Guest{State: "running"}, true, true},
		{running.Guest{State: StateUnknown}, false, false},
		{running.Guest{State: "paused", Reason: "migration"}, false, false},
		{running.Guest{State: "paused", Reason: "user"}, false, true},
		{running.Guest{State: "running", Job: running.Job{Async: running.JobIn}}, true, false},
	} {
		assert.Equal(t, tt.source, MigrationOver(enginetest.Hold("vm1", "a", model.PhaseLent), tt.guest), "%+v", tt)
		assert.Equal(t, tt.destination, MigrationOver(enginetest.Hold("vm1", "a", model.PhaseIncoming), tt.guest), "%+v", tt)
	}
}

func TestRecordSurvivesRestartAndEndsWithGuest(t *testing.T) {
	h := enginetest.NewHost()
	j := h.Journal(t)
	deps := HistoryDeps{Env: h.Env, Journal: j, Holds: hold.NewTable(h.Env, j)}
	hs := NewHistory(deps)
	attempt := hs.Begin(model.SideSource, "uuid", "vm1", "kvm-b", "").Attempt
	hs.AddStep(t.Context(), "uuid", model.StepLent, "")
	hs.AddStep(t.Context(), "uuid", model.StepLent, "")
	hs = NewHistory(deps)
	hs.Restore(t.Context(), nil)
	require.Equal(t, attempt, hs.AttemptOf("uuid"))
	require.Len(t, hs.open["uuid"].steps, 1)
	hs.addImpliedSteps(t.Context(), *hs.open["uuid"], running.Guest{}, inventory.Observation{})
	assert.Empty(t, hs.open)
}
