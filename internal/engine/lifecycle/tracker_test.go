package lifecycle

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

func testTracker(h *enginetest.Host, holds ...model.Hold) *Tracker {
	return NewTracker(TrackerDeps{Env: h.Env, Layers: &layers.Guard{Holds: h.Holds()}, Signals: env.NewSignals(), Holds: h.Holds(holds...), History: handoff.NewHistory(handoff.HistoryDeps{})})
}

func stateAfterSync(t *testing.T, tr *Tracker, s Snapshot) hold.State {
	tr.syncWith(t.Context(), s, "")
	return hold.StateOf(tr.Holds.HoldsBy("vm1")[0])
}

func TestSnapshotBeforeHookCallIsIgnored(t *testing.T) {
	tr := testTracker(enginetest.NewHost(), enginetest.Hold("vm1", "a", model.PhaseHeld))
	tr.recordCall("vm1")
	assert.Equal(t, hold.Active, stateAfterSync(t, tr, Snapshot{}))
	assert.Equal(t, hold.Releasing, stateAfterSync(t, tr, Snapshot{sequence: tr.sequence}))
}

func TestEarlierStopDoesNotEndNewStart(t *testing.T) {
	for _, listed := range []map[string]running.Guest{nil, {"vm1": {Alive: running.Gone}}} {
		h, starting := enginetest.NewHost(), enginetest.Hold("vm1", "a", model.PhaseHeld)
		starting.Attempt = model.Attempt{}
		tr, s := testTracker(h, starting), Snapshot{Snapshot: running.Snapshot{ByUUID: listed}}
		tr.update("vm1", func(r *guestRecord) { r.releasedAt, r.exitedAt = tr.UptimeMillis(), h.Clock.Add(-time.Hour) })
		tr.beginDecision("vm1")
		assert.Equal(t, hold.Acquiring, stateAfterSync(t, tr, s))
		tr.endDecision("vm1", true)
		assert.Equal(t, hold.Starting, stateAfterSync(t, tr, s))
		h.Clock = h.Clock.Add(2 * StartGrace)
		assert.Equal(t, hold.Releasing, stateAfterSync(t, tr, s))
	}
}

// noRegistry, noMemory and noMigrations ignore the end of a guest.
type (
	noRegistry   struct{ Registry }
	noMemory     struct{ Memory }
	noMigrations struct{ Migrations }
)

func (noRegistry) Released(context.Context, api.HookCall)      {}
func (noRegistry) Releasing(api.HookCall)                      {}
func (noRegistry) Ended(context.Context, string, string, bool) {}
func (noMigrations) Ended(context.Context, string)             {}
func (noMemory) Ended(context.Context, string, api.HookCall)   {}

func TestTransientGuestsLeaveNoRecords(t *testing.T) {
	h := enginetest.NewHost()
	tr := testTracker(h, enginetest.Hold("holding", "a", model.PhaseHeld))
	hooks := &Hooks{Env: h.Env, Signals: tr.Signals, Tracker: tr, Registry: noRegistry{}, Memory: noMemory{}, Migrations: noMigrations{}}
	for i := range 10000 {
		uuid := fmt.Sprint(i)
		unlock, err := tr.lockStart(t.Context(), uuid)
		require.NoError(t, err)
		tr.beginDecision(uuid)
		tr.setUnmanaged(uuid, []inventory.Image{{Found: domain.Found{LV: true, Ref: domain.Ref{VG: "local"}}}})
		tr.endDecision(uuid, true)
		unlock()
		op := []string{"reconnect", "stopped", "release"}[i%3] // the last call that arrives
		hooks.handleEvent(t.Context(), api.HookCall{UUID: uuid, Op: op, Spooled: op == "release", Stamp: api.Stamp{BootID: "boot"}})
	}
	tr.recordCall("holding")
	tr.recordCall("running")
	unlock, err := tr.lockStart(t.Context(), "starting")
	require.NoError(t, err)
	defer unlock()
	h.Clock = h.Clock.Add(2 * StartGrace)
	tr.Prune(Snapshot{running.Snapshot{ByUUID: map[string]running.Guest{"running": {}}}, tr.sequence})
	assert.Equal(t, []string{"holding", "running", "starting"}, slices.Sorted(maps.Keys(tr.records)))
	dropped := tr.guest("7")
	assert.True(t, dropped.newerThan(Snapshot{}), "an old snapshot stays invalid")
}

func TestStatusIsReadWhenItChanges(t *testing.T) {
	const uuid = "11111111-2222-3333-4444-555555555555"
	doc := func(disk string) running.Guest {
		return running.Guest{Name: "vm1", UUID: uuid, XML: []byte("<domstatus state='running' pid='7'><domain type='kvm'><name>vm1</name><uuid>" + uuid +
			"</uuid><devices><disk type='block' device='disk'><source dev='" + disk + "'/><target dev='vda'/></disk></devices></domain></domstatus>")}
	}
	m := testTracker(enginetest.NewHost())
	first, err := m.ReadStatus(doc("/dev/vg/a"))
	require.NoError(t, err)
	assert.Contains(t, first.key, "/dev/vg/a")
	again, err := m.ReadStatus(doc("/dev/vg/a"))
	require.NoError(t, err)
	assert.Same(t, first.Domain, again.Domain)
	other, err := m.ReadStatus(doc("/dev/vg/b"))
	require.NoError(t, err)
	assert.Equal(t, "/dev/vg/b", other.Domain.Disks[0].Source.Path)
	assert.NotEqual(t, first.key, other.key)
	moving := doc("/dev/vg/b")
	moving.XML = []byte(strings.Replace(string(moving.XML), "<domain ", "<job type='none' async='migration out' phase='perform3'/><domain ", 1))
	same, err := m.ReadStatus(moving)
	require.NoError(t, err)
	assert.Same(t, other.Domain, same.Domain)
	broken := doc("/dev/vg/b")
	broken.XML = []byte(strings.Replace(string(broken.XML), "</domstatus>", "", 1))
	_, err = m.ReadStatus(broken)
	require.ErrorContains(t, err, "cannot read the disks of running guest vm1")
}

// libvirt calls no release hook after a migrate hook that has failed.
func TestUnansweredMigrateHookLosesItsHold(t *testing.T) {
	h := enginetest.Hold("vm1", "a", model.PhaseIncoming)
	h.Attempt = model.Attempt{}
	assert.Equal(t, hold.Releasing, stateAfterSync(t, testTracker(enginetest.NewHost(), h), Snapshot{}))
	h.Attempt.AnsweredMillis = 1
	assert.Equal(t, hold.IncomingReserved, stateAfterSync(t, testTracker(enginetest.NewHost(), h), Snapshot{}))
}
