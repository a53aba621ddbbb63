package migration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// The check of the gate has seen an undecided, paused source. Its holds have lost their grant: with the journal, or because another
// check has ended the migration since.
func TestOnlyASourceThatIsStillUndecidedGetsItsGrantBack(t *testing.T) {
	seenGuest := running.Guest{UUID: "vm1", Alive: running.Alive, PID: 7, State: "paused"}
	seen := gate.OutgoingMigration{Grant: "G", Peer: "kvm-b", PID: 7}
	decided := seen
	decided.Outcome = gate.NeverRan

	for _, tc := range []struct {
		name   string
		stored *gate.OutgoingMigration
		state  string
		want   model.Phase
	}{
		{"still undecided", &seen, "paused", model.PhaseLent},
		{"decided since", &decided, "paused", model.PhaseHeld},
		{"dropped since", nil, "paused", model.PhaseHeld},
		{"resumed since", &seen, "running", model.PhaseHeld},
	} {
		t.Run(tc.name, func(t *testing.T) {
			host := enginetest.NewHost("a")
			guest := seenGuest
			guest.State = tc.state
			mo := &Monitor{
				Env:     host.Env,
				Signals: env.NewSignals(),
				Holds:   host.Holds(enginetest.Hold("vm1", "a", model.PhaseHeld)),
				History: handoff.NewHistory(handoff.HistoryDeps{Env: host.Env}),
				Guests:  someGuests{byUUID: map[string]running.Guest{"vm1": guest}},
				Gate:    gate.Store{Dir: t.TempDir()},
			}
			_, err := mo.Gate.Update("vm1", func(s *gate.State) { s.Departure = tc.stored })
			require.NoError(t, err)

			_, err = mo.settleDeparture(t.Context(), seenGuest, &seen)

			require.NoError(t, err)
			assert.Equal(t, tc.want, mo.Holds.HoldsBy("vm1")[0].Phase)
		})
	}
}

// countedGuests counts the observations, each of which reads the files of all guests.
type countedGuests struct {
	someGuests
	observations *int
}

func (c countedGuests) Observe() (running.Snapshot, error) {
	*c.observations++
	return c.someGuests.Observe()
}

func TestFinishedArrivalsNeedNoObservation(t *testing.T) {
	host := enginetest.NewHost("a")
	observations := 0
	mo := &Monitor{
		Env:    host.Env,
		Holds:  host.Holds(enginetest.Hold("running", "a", model.PhaseHeld)),
		Guests: countedGuests{observations: &observations},
		Gate:   gate.Store{Dir: t.TempDir()},
	}
	settle := func(uuid string, age time.Duration) *gate.Arrival {
		_, err := mo.Gate.Update(uuid, func(s *gate.State) { s.Arrival = &gate.Arrival{Grant: "G", Resumed: true} })
		require.NoError(t, err)
		_, _, err = mo.settleGuest(t.Context(), uuid, mo.Now().Add(-age))
		require.NoError(t, err)
		state, err := mo.Gate.Read(uuid)
		require.NoError(t, err)
		return state.Arrival
	}

	assert.NotNil(t, settle("running", 2*gate.Retention))
	assert.NotNil(t, settle("stopped", 0))
	assert.Zero(t, observations)
	assert.Nil(t, settle("stopped", 2*gate.Retention))
	assert.Equal(t, 1, observations)
}
