package locking

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/executor"
)

func testLocks(h *enginetest.Host) *Locks {
	scope := NewScope(ScopeDeps{Env: h.Env})
	return &Locks{Env: h.Env, Scope: scope, Sanlock: &Sanlock{Leases: h}, DLM: &DLM{}, ClaimBackend: &ClaimBackend{
		Env: h.Env, Scope: scope, Holds: h.Holds(), LVM: h, Fencing: NewFencing(FencingDeps{Env: h.Env}),
		Remote: &executor.Remote{Env: h.Env, Peers: h}, Queues: executor.NewQueues(executor.QueuesDeps{Env: h.Env}),
	}}
}

func TestLockTypeSelectsBackend(t *testing.T) {
	h := enginetest.NewHost()
	h.Settings.Claims = map[string][]string{"vg": {"kvm-a", "kvm-b"}}
	lk := testLocks(h)
	assert.Same(t, lk.ClaimBackend, lk.For("vg"))
	require.Error(t, lk.Scope.CheckMutable("vg"))
	lk.Scope.SetLockType("vg", "sanlock")
	assert.Same(t, lk.Sanlock, lk.For("vg"))
	lk.Scope.SetLockType("vg", "dlm")
	assert.Same(t, lk.DLM, lk.For("vg"))
	_, err := lk.Scope.Manages("vg", "idm")
	assert.Equal(t, api.KindUnsupported, api.KindOf(err))
}

func TestBackendsNeverReportUnknownAsFree(t *testing.T) {
	for _, members := range [][]string{nil, {"kvm-a", "kvm-b"}} {
		h := enginetest.NewHost("a")
		h.Settings.Claims = map[string][]string{"vg": members}
		var holders []model.Holder
		var answer api.ClaimsAnswer
		h.HoldersOf = func(string) []model.Holder { return holders }
		h.Answer = func(_ string, out any) error { *out.(*api.ClaimsAnswer) = answer; return nil }
		_, err := testLocks(h).HoldersOf(t.Context(), "vg", h.Volumes, Hints{})
		require.Error(t, err)

		holders = []model.Holder{{Host: "kvm-b", Mode: model.ModeEX, State: model.HostLive}}
		answer = api.ClaimsAnswer{BootID: "b", Claims: []api.Claim{{LV: "a", Wanted: "ex", Claimed: "ex"}}}
		got, err := testLocks(h).HoldersOf(t.Context(), "vg", h.Volumes, Hints{})
		require.NoError(t, err)
		assert.Equal(t, holders, got["a"])
	}
}

func TestFirstNameWinsClaimTie(t *testing.T) {
	cb := testLocks(enginetest.NewHost()).ClaimBackend
	for other, wins := range map[string]bool{"kvm-0": false, "kvm-b": true} {
		replies := map[string][]api.Claim{other: {{LV: "a", Wanted: "ex", Claimed: string(model.ModeOff)}}}
		refused, rivals := evaluate([]Intent{{enginetest.Volume("a"), model.ModeEX}}, replies)
		require.Len(t, refused, 1)
		require.Equal(t, replies, rivals)
		assert.Equal(t, wins, cb.winsTie("vg", []string{"a"}, rivals))
	}
}

func TestWinnerNamedWhileItTakesTheLease(t *testing.T) {
	for empty, want := range map[int]string{0: "exclusively by kvm-b", 3: "exclusively by kvm-b", 1000: "is now free"} {
		h := enginetest.NewHost()
		h.HoldersOf = func(string) []model.Holder {
			if empty--; empty >= 0 {
				return nil
			}
			return []model.Holder{{Host: "kvm-b", Mode: model.ModeEX, State: model.HostLive}}
		}
		require.ErrorContains(t, testLocks(h).ExplainHeld(t.Context(), enginetest.Volume("a")), want)
	}
}

func TestOnlyLiveHolderSettlesRefusal(t *testing.T) {
	lk, v := testLocks(enginetest.NewHost()), enginetest.Volume("a")
	require.ErrorIs(t, lk.HeldBy(v, nil), ErrUnsettled)
	require.ErrorIs(t, lk.HeldBy(v, []model.Holder{{State: model.HostFail}}), ErrUnsettled)
	require.NotErrorIs(t, lk.HeldBy(v, []model.Holder{{State: model.HostLive}}), ErrUnsettled)
}
