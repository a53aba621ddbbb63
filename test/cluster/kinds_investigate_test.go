package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job/jobtest"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// The executor's host dies when it is done, or before it has begun; its origin may have heard
// what it had planned, or nothing at all. What is not known is never called failed, nor done.
func TestInvestigated(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range lostKinds(t.TempDir()) {
		for _, ended := range []bool{true, false} {
			t.Run(name+map[bool]string{true: " done", false: " never begun"}[ended], func(t *testing.T) {
				r := newRig(t, "kvm-c")
				tt.before(r)
				w := r.mustAsk(r.a, tt.kind, tt.args)
				if ended {
					if s, ok := tt.args.(api.SnapshotArgs); ok && filepath.IsAbs(s.To) {
						t.Cleanup(func() { _ = os.Remove(s.To) })
					}
					w.tick = r.catchUp
					v := w.end()
					require.Equal(t, done, v.Outcome, v.Reason)
				}
				r.a.PowerCut()
				r.expire()
				c := r.c.Hosts["kvm-c"]
				wants := [2][2]command.Outcome{{tt.done, tt.never}, {tt.done, tt.never}}
				if tt.unheard != nil {
					wants[1] = *tt.unheard
				}
				for i, heard := range []string{"with its plan", "never heard of"} {
					want := wants[i][map[bool]int{true: 0, false: 1}[ended]]
					cmd := w.c
					if i == 1 {
						cmd.Plan, cmd.Targets = nil, nil
					}
					v, err := r.kind(c, tt.kind).Investigate(ctx, cmd)
					if err != nil {
						v = command.Verdict{Outcome: notYet, Reason: err.Error()}
					}
					assert.Equal(t, want, v.Outcome, "%s: %s", heard, v.Reason)
					assert.NotEmpty(t, v.Reason)
					assert.NotContains(t, v.Reason, "\n")
				}
				// Where the origin does not see the volume groups it cannot tell what is in them.
				for _, vg := range []string{"vg_san", "vg_two"} {
					unseen(t, r.c, "kvm-c", vg)
				}
				v, err := r.kind(c, tt.kind).Investigate(ctx, w.c)
				if err == nil && tt.done != notDone { // otherwise the result is lost with its host
					assert.NotEqual(t, map[bool]command.Outcome{true: notDone, false: done}[ended], v.Outcome, "unseen: %s", v.Reason)
				}
			})
		}
	}
}

// An executor that lives and has lost its journal: its guest has not ended with it.
func TestInvestigatedOfAHostThatLives(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_two", "data", rigSize)
	r.startVM1()
	for kind, args := range map[string]any{
		api.KindGuestAttach: api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Live: true},
		api.KindGuestDetach: api.DetachArgs{Guest: "vm1", Disk: "vda", Live: true},
	} {
		doc, err := json.Marshal(args)
		require.NoError(t, err)
		c := command.Command{Key: "kvm-b-7", Kind: kind, Args: doc, Origin: "kvm-b", Executor: "kvm-a"}
		v, err := r.kind(r.b, kind).Investigate(ctx, c)
		require.NoError(t, err)
		assert.Equal(t, notYet, v.Outcome, v.Reason)
		assert.Contains(t, v.Reason, "can be determined only on kvm-a")
	}
	r.a.PowerCut()
	r.expire()
	doc, err := json.Marshal(api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Live: true})
	require.NoError(t, err)
	v, err := r.kind(r.b, api.KindGuestAttach).Investigate(ctx, command.Command{Key: "kvm-b-7", Kind: api.KindGuestAttach, Args: doc, Executor: "kvm-a"})
	require.NoError(t, err)
	assert.Equal(t, command.Verdict{Outcome: notDone, Reason: "kvm-a is powered off, so guest vm1 has stopped"}, v)
}

// The same of a resize, which may be under way for as long as that host has the volume.
func TestResizeInvestigatedOfAHostThatLives(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	investigate := func() command.Verdict {
		v, err := r.kind(r.b, api.KindVolumeResize).Investigate(ctx, command.Command{
			Key: "kvm-b-7", Args: json.RawMessage(fmt.Sprintf(`{"volume":"vg_san/vm1","size":%d}`, 2*rigSize)), Origin: "kvm-b", Executor: "kvm-a",
		})
		require.NoError(t, err)
		return v
	}
	v := investigate()
	assert.Equal(t, notYet, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "held exclusively by kvm-a")
	r.a.PowerCut()
	r.expire()
	v = investigate()
	assert.Equal(t, notDone, v.Outcome, v.Reason)
}

// A volume that a guest holds on another host is no sign that the executor is still at work.
func TestInvestigatedWhileAnotherHostHoldsTheVolume(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t, "kvm-c")
	r.startOn(r.b)
	args := json.RawMessage(`{"volume":"vg_san/vm1"}`)
	for kind, args := range map[string]json.RawMessage{
		api.KindVolumeDelete: args, api.KindVolumeResize: fmt.Appendf(nil, `{"volume":"vg_san/vm1","size":%d}`, 2*rigSize),
	} {
		for _, origin := range []*Host{r.b, r.c.Hosts["kvm-c"]} {
			v, err := r.kind(origin, kind).Investigate(ctx, command.Command{Key: origin.Name + "-7", Args: args, Executor: "kvm-a"})
			require.NoError(t, err)
			assert.Equal(t, notDone, v.Outcome, "%s from %s: %s", kind, origin.Name, v.Reason)
		}
		for _, executor := range []string{"kvm-b", "KVM-B.example.org", "renamed"} {
			v, err := r.kind(r.a, kind).Investigate(ctx, command.Command{Key: "kvm-a-7", Args: args, Executor: executor})
			require.NoError(t, err)
			assert.Equal(t, notYet, v.Outcome, "%s on %s: %s", kind, executor, v.Reason)
		}
	}
}

// Without lvmlockd no lease tells which hosts are alive: a destination that does not answer may
// run the guest, until somebody has said that it is off.
func TestMigrationInvestigatedWithoutLockspaces(t *testing.T) {
	suite.Ordinary(t)
	c := NewWith(t, Options{Hosts: []string{"kvm-a", "kvm-b"}, VGs: []san.VGSpec{{Name: "vg_plain", LockType: san.LockNone}}})
	c.Members("vg_plain")
	r := &rig{t: t, c: c, a: c.Hosts["kvm-a"], b: c.Hosts["kvm-b"], jobs: map[string]*jobtest.InProcess{"kvm-a": {}}, kill: &killer{}}
	r.a.StartDaemon()
	r.b.StartDaemon()
	var silent atomic.Bool
	c.Cut.Set(func(_, to, _ string) bool { return silent.Load() && to == "kvm-b" })
	investigate := func() command.Verdict {
		v, err := r.kind(r.a, api.KindGuestMigrate).Investigate(ctx, command.Command{
			Key: "kvm-a-7", Args: json.RawMessage(`{"guest":"vm1","to":"kvm-b"}`), Plan: json.RawMessage(`{"guest":"vm1","to":"kvm-b","from":"kvm-a","uuid":"` + UUID(1) + `"}`), Executor: "kvm-a",
		})
		require.NoError(t, err)
		return v
	}
	assert.Equal(t, command.Verdict{Outcome: notDone, Reason: "vm1 has stopped: it is not running on any host"}, investigate())
	silent.Store(true)
	v := investigate()
	assert.Equal(t, notYet, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "kvm-b may be up, but did not report whether vm1 is running there")
	_, err := r.a.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-b"}, "operator uid 0")
	require.NoError(t, err)
	assert.Equal(t, notDone, investigate().Outcome)
}

// A host of a lockspace that cannot be read is not asked, and may run the guest.
func TestMigrationInvestigatedWhereNotAllHostsAreKnown(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	investigate := func() command.Verdict {
		v, err := r.kind(r.a, api.KindGuestMigrate).Investigate(ctx, command.Command{
			Key: "kvm-a-7", Args: json.RawMessage(`{"guest":"vm1","to":"kvm-b"}`), Plan: json.RawMessage(`{"guest":"vm1","to":"kvm-b","from":"kvm-a","uuid":"` + UUID(1) + `"}`), Executor: "kvm-a",
		})
		require.NoError(t, err)
		return v
	}
	require.Equal(t, command.Verdict{Outcome: notDone, Reason: "vm1 has stopped: it is not running on any host"}, investigate())
	r.c.Advance(61 * time.Second) // a look at everything is due
	require.Eventually(t, func() bool {
		r.a.Engine().Kick()
		return slices.Contains(r.a.Engine().KnownVGs(), "vg_two")
	}, patience, 10*time.Millisecond)
	_, err := r.a.Run("vgchange", "--lockstop", "vg_two")
	require.NoError(t, err)
	v := investigate()
	assert.Equal(t, notYet, v.Outcome)
	assert.Contains(t, v.Reason, "vm1 is not running on kvm-a, kvm-b, but the list of hosts is incomplete: cannot read the hosts of volume group vg_two")
	_, err = r.a.Run("vgchange", "--lockstart", "vg_two")
	require.NoError(t, err)
	assert.Equal(t, notDone, investigate().Outcome)
}
