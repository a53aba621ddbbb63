package migration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/running"
)

func newObserver(h *enginetest.Host) *inventory.Observer {
	return inventory.NewObserver(inventory.ObserverDeps{
		Env: h.Env, Health: health.NewBoard(h.Env), LVM: h, Leases: h,
		Queues: executor.NewQueues(executor.QueuesDeps{Env: h.Env}), ClaimBackend: &locking.ClaimBackend{Env: h.Env},
	})
}

func TestIncomingVolumeIsNotShareable(t *testing.T) {
	for phase, want := range map[model.Phase]string{model.PhaseIncoming: "vg/a", model.PhaseHeld: "vg/a", model.PhaseLent: ""} {
		h := enginetest.NewHost()
		h.Modes["a"] = model.ModeSH
		src := &Source{Env: h.Env, Holds: h.Holds(enginetest.Hold("vm1", "a", phase)), Observer: newObserver(h)}
		_, pending, err := src.pendingVolume(t.Context(), "vm1")
		require.NoError(t, err)
		assert.Equal(t, want, pending, phase)
	}
}

// someGuests has the guests whose QEMU exists, by UUID.
type someGuests struct {
	env.Guests
	byUUID map[string]running.Guest
}

func (s someGuests) Observe() (running.Snapshot, error) {
	return running.Snapshot{ByUUID: s.byUUID}, nil
}

// After a restart of the daemon, the holds of a guest that has arrived look like a reservation until the next pass.
func TestReservationOutlastsItsMigrationIfTheGuestHasArrived(t *testing.T) {
	for alive, want := range map[running.Liveness]hold.State{
		running.Alive: hold.IncomingReserved, running.Unknown: hold.IncomingReserved, running.Gone: hold.Releasing,
	} {
		h, reserved := enginetest.NewHost(), enginetest.Hold("vm1", "a", model.PhaseIncoming)
		reserved.Attempt.Seen = false
		h.Answer = func(string, any) error { return nil } // the source knows of no migration
		dst := NewDestination(DestinationDeps{
			Env: h.Env, Signals: env.NewSignals(), Holds: h.Holds(reserved),
			Guests: someGuests{byUUID: map[string]running.Guest{"vm1": {Alive: alive}}},
			Remote: &executor.Remote{Env: h.Env, Peers: h}, History: handoff.NewHistory(handoff.HistoryDeps{Env: h.Env}),
		})
		dst.checkIncoming(t.Context(), "vm1")
		assert.Equal(t, want, hold.StateOf(dst.Holds.HoldsBy("vm1")[0]), alive)
	}
}

func TestReservationExpiresWithoutConfirmation(t *testing.T) {
	h, reserved := enginetest.NewHost(), enginetest.Hold("vm1", "a", model.PhaseIncoming)
	reserved.Attempt.Seen = false
	dst := NewDestination(DestinationDeps{
		Env: h.Env, Signals: env.NewSignals(), Holds: h.Holds(reserved), Guests: someGuests{},
		Remote: &executor.Remote{Env: h.Env, Peers: h}, History: handoff.NewHistory(handoff.HistoryDeps{Env: h.Env}),
	})
	after := func(d time.Duration) hold.State {
		h.Clock = h.Clock.Add(d)
		dst.checkIncoming(t.Context(), "vm1")
		return hold.StateOf(dst.Holds.HoldsBy("vm1")[0])
	}
	h.Answer = func(_ string, out any) error { out.(*api.GrantAnswer).Good = true; return nil }
	assert.Equal(t, hold.IncomingReserved, after(time.Hour))
	h.Answer = func(string, any) error { return api.NewError(api.KindUnreachable, "down") }
	assert.Equal(t, hold.IncomingReserved, after(incomingTimeout/2))
	assert.Equal(t, hold.Releasing, after(incomingTimeout/2))
	dst.pruneConfirmed(nil)
	assert.Empty(t, dst.confirmed)
}

func TestSourceMustBeUnambiguous(t *testing.T) {
	dst, v := &Destination{}, enginetest.Volume("a")
	holders := []model.Holder{{Host: "kvm-b", State: model.HostLive}}
	source, err := dst.sourceAmong(t.Context(), activation.Request{}, v, holders, "")
	require.NoError(t, err)
	assert.Equal(t, "kvm-b", source)
	_, err = dst.sourceAmong(t.Context(), activation.Request{}, v, holders, "kvm-c")
	require.ErrorIs(t, err, errTwoHolders)
}

func TestSharedVolumeIsVerified(t *testing.T) {
	for offer, valid := range map[api.LentVolume]bool{
		{VGUUID: "vg", LVUUID: "a", Role: string(model.RoleWritable)}: true,
		{VGUUID: "vg", LVUUID: "b", Role: string(model.RoleWritable)}: false,
		{VGUUID: "vg", LVUUID: "a", Role: "future"}:                   false,
	} {
		_, err := sharedNeed(enginetest.Volume("a"), offer)
		assert.Equal(t, valid, err == nil, offer)
	}
}
