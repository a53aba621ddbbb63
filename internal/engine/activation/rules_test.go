package activation

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
)

func TestGuestIsSharedWithOneHostOnly(t *testing.T) {
	held, shared := enginetest.Hold("vm1", "a", model.PhaseHeld), enginetest.Hold("vm1", "b", model.PhaseLent)
	shared.Grant.Peer = "kvm-b"
	for range 50 { // in any map order
		aq := &Acquirer{Holds: enginetest.NewHost().Holds(held, shared)}
		require.ErrorContains(t, aq.ShareGuest(t.Context(), "vm1", model.Grant{Peer: "kvm-c"}, nil), "already being migrated to kvm-b")
		assert.Equal(t, []model.Hold{held, shared}, aq.Holds.HoldsBy("vm1"))
	}
}

func TestMigratingWriterIsFound(t *testing.T) {
	// The writer reaches kvm-b and leaves kvm-c after the given numbers of queries.
	check := func(arrives, leaves int) error {
		h, queries := enginetest.NewHost("a"), 0
		h.HoldersOf = func(string) []model.Holder {
			holders := []model.Holder{{Host: "kvm-b", State: model.HostLive}, {Self: true}}
			if queries < leaves {
				holders = append(holders, model.Holder{Host: "kvm-c", State: model.HostLive})
			}
			return holders
		}
		h.Answer = func(host string, out any) error {
			if host == "kvm-c" && queries < leaves || host == "kvm-b" && queries >= arrives {
				out.(*api.WritersAnswer).Volume = "vg/a"
			}
			queries++
			return nil
		}
		locks := &locking.Locks{Scope: locking.NewScope(locking.ScopeDeps{Env: h.Env}), Sanlock: &locking.Sanlock{Leases: h}}
		return (&Acquirer{Locks: locks, Remote: &executor.Remote{Env: h.Env, Peers: h}}).askSharers(t.Context(), "vg", h.Volumes)
	}
	for arrives := range 4 {
		for leaves := arrives; leaves < 4; leaves++ {
			require.ErrorContains(t, check(arrives, leaves), "vg/a is in use for writing by", "arrives %d, leaves %d", arrives, leaves)
		}
	}
	require.NoError(t, check(100, -1))
}

func TestRollbackRestoresRetainedHold(t *testing.T) {
	h, retained := enginetest.NewHost("a", "b"), enginetest.Hold(model.OwnerRetained, "a", model.PhaseHeld)
	h.Modes["a"] = model.ModeEX
	var before inventory.Observation
	before.Locks, _ = h.Local(t.Context())
	before.Devices, _ = h.Devices()
	aq := &Acquirer{Holds: h.Holds(retained)}
	var all []Acquired
	var err error
	aq.Holds.Update(func(tx *hold.Tx) {
		all, err = addHolds(tx, Request{Owner: "vm1"}, "vg", []model.Need{{Volume: h.Volumes[0]}, {Volume: h.Volumes[1]}}, before)
	})
	require.NoError(t, err)
	assert.Empty(t, aq.Holds.HoldsBy(model.OwnerRetained))
	aq.undoHolds(t.Context(), all)
	assert.Equal(t, []model.Hold{retained}, aq.Holds.HoldsOf(retained.Volume))
	assert.Equal(t, hold.Releasing, hold.StateOf(aq.Holds.HoldsOf(h.Volumes[1].ID)[0]))
}

func TestLostLockIsReacquiredOnlyForGuestsAndOperators(t *testing.T) {
	for owner, want := range map[string]bool{"vm1": true, model.OwnerOperator: true, model.OwnerRetained: false, model.CommandOwner("1", ""): false} {
		inactive := target{holds: []model.Hold{enginetest.Hold(owner, "a", model.PhaseHeld)}, want: model.ModeEX, have: model.Actual{Lock: model.ModeOff}, lockd: true}
		assert.Equal(t, want, inactive.due(), owner)
	}
}

func TestReleaseRefusalAcrossVersions(t *testing.T) {
	const legacy = "vg/a is used on kvm-a by guest vm1; stop or migrate that guest"
	h, v, refused := enginetest.NewHost(), enginetest.Volume("a"), errors.New("vg/a is held")
	tf := &Transfers{Env: h.Env, Holds: h.Holds(enginetest.Hold("vm1", "a", model.PhaseHeld))}
	_, answer := tf.releasable(v, model.Actual{}, false)
	require.EqualError(t, answer, legacy, "older callers parse this text")
	reworded := &api.Error{Message: "any text", Usage: api.UsageOf(answer)}
	require.EqualError(t, keptByPeer(v, "kvm-a", "by kvm-a", refused, reworded), "vg/a is held by kvm-a, where it is used by guest vm1; stop or migrate that guest")
	require.EqualError(t, keptByPeer(v, "kvm-a", "by kvm-a", refused, api.NewError(api.KindInUse, legacy)), "vg/a is held (release request to kvm-a failed: "+legacy+")")
}
