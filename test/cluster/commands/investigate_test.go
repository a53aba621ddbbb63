package commands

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// The executor's host dies when it is done, or before it has begun; its origin may have heard
// what it had planned, or nothing at all. What is not known is never called failed, nor done.
func TestInvestigated(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range rig.LostKinds(t.TempDir()) {
		for _, ended := range []bool{true, false} {
			t.Run(name+map[bool]string{true: " done", false: " never begun"}[ended], func(t *testing.T) {
				r := rig.New(t, "kvm-c")
				tt.Before(r)
				w := r.MustAsk(r.A, tt.Kind, tt.Args)
				if ended {
					if s, ok := tt.Args.(api.SnapshotArgs); ok && filepath.IsAbs(s.To) {
						t.Cleanup(func() { _ = os.Remove(s.To) })
					}
					w.Tick = r.CatchUp
					v := w.End()
					require.Equal(t, command.Done, v.Outcome, v.Reason)
				}
				r.A.PowerCut()
				r.Expire()
				c := r.Cluster.Hosts["kvm-c"]
				wants := [2][2]command.Outcome{{tt.Done, tt.Never}, {tt.Done, tt.Never}}
				if tt.Unheard != nil {
					wants[1] = *tt.Unheard
				}
				for i, heard := range []string{"with its plan", "never heard of"} {
					want := wants[i][map[bool]int{true: 0, false: 1}[ended]]
					cmd := w.Command
					if i == 1 {
						cmd.Plan, cmd.Targets = nil, nil
					}
					v, err := r.Kind(c, tt.Kind).Investigate(ctx, cmd)
					if err != nil {
						v = command.Verdict{Outcome: command.NotYet, Reason: err.Error()}
					}
					assert.Equal(t, want, v.Outcome, "%s: %s", heard, v.Reason)
					assert.NotEmpty(t, v.Reason)
					assert.NotContains(t, v.Reason, "\n")
				}
				// Where the origin does not see the volume groups it cannot tell what is in them.
				for _, vg := range []string{"vg_san", "vg_two"} {
					rig.Unseen(t, r.Cluster, "kvm-c", vg)
				}
				v, err := r.Kind(c, tt.Kind).Investigate(ctx, w.Command)
				if err == nil && tt.Done != command.NotDone { // otherwise the result is lost with its host
					assert.NotEqual(t, map[bool]command.Outcome{true: command.NotDone, false: command.Done}[ended], v.Outcome, "unseen: %s", v.Reason)
				}
			})
		}
	}
}

// An executor that lives and has lost its journal: its guest has not ended with it.
func TestInvestigatedOfAHostThatLives(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_two", "data", rig.Size)
	r.StartVM1()
	for kind, args := range map[string]any{
		api.KindGuestAttach: api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Live: true},
		api.KindGuestDetach: api.DetachArgs{Guest: "vm1", Disk: "vda", Live: true},
	} {
		doc, err := json.Marshal(args)
		require.NoError(t, err)
		c := command.Command{Key: "kvm-b-7", Kind: kind, Args: doc, Origin: "kvm-b", Executor: "kvm-a"}
		v, err := r.Kind(r.B, kind).Investigate(ctx, c)
		require.NoError(t, err)
		assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
		assert.Contains(t, v.Reason, "can be determined only on kvm-a")
	}
	r.A.PowerCut()
	r.Expire()
	doc, err := json.Marshal(api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Live: true})
	require.NoError(t, err)
	v, err := r.Kind(r.B, api.KindGuestAttach).Investigate(ctx,
		command.Command{Key: "kvm-b-7", Kind: api.KindGuestAttach, Args: doc, Executor: "kvm-a"})
	require.NoError(t, err)
	assert.Equal(t, command.Verdict{Outcome: command.NotDone, Reason: "kvm-a is powered off, so guest vm1 has stopped"}, v)
}

// The same of a resize, which may be under way for as long as that host has the volume.
func TestResizeInvestigatedOfAHostThatLives(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	investigate := func() command.Verdict {
		v, err := r.Kind(r.B, api.KindVolumeResize).Investigate(ctx, command.Command{
			Key: "kvm-b-7", Args: json.RawMessage(fmt.Sprintf(`{"volume":"vg_san/vm1","size":%d}`, 2*rig.Size)), Origin: "kvm-b", Executor: "kvm-a",
		})
		require.NoError(t, err)
		return v
	}
	v := investigate()
	assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "held exclusively by kvm-a")
	r.A.PowerCut()
	r.Expire()
	v = investigate()
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
}

// A volume that a guest holds on another host is no sign that the executor is still at work.
func TestInvestigatedWhileAnotherHostHoldsTheVolume(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t, "kvm-c")
	r.StartOn(r.B)
	args := json.RawMessage(`{"volume":"vg_san/vm1"}`)
	for kind, args := range map[string]json.RawMessage{
		api.KindVolumeDelete: args, api.KindVolumeResize: fmt.Appendf(nil, `{"volume":"vg_san/vm1","size":%d}`, 2*rig.Size),
	} {
		for _, origin := range []*cluster.Host{r.B, r.Cluster.Hosts["kvm-c"]} {
			v, err := r.Kind(origin, kind).Investigate(ctx, command.Command{Key: origin.Name + "-7", Args: args, Executor: "kvm-a"})
			require.NoError(t, err)
			assert.Equal(t, command.NotDone, v.Outcome, "%s from %s: %s", kind, origin.Name, v.Reason)
		}
		for _, executor := range []string{"kvm-b", "KVM-B.example.org", "renamed"} {
			v, err := r.Kind(r.A, kind).Investigate(ctx, command.Command{Key: "kvm-a-7", Args: args, Executor: executor})
			require.NoError(t, err)
			assert.Equal(t, command.NotYet, v.Outcome, "%s on %s: %s", kind, executor, v.Reason)
		}
	}
}

// Without lvmlockd no lease tells which hosts are alive: a destination that does not answer may
// run the guest, until somebody has said that it is off.
func TestMigrationInvestigatedWithoutLockspaces(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.NewWith(t, cluster.Options{Hosts: []string{"kvm-a", "kvm-b"}, VGs: []san.VGSpec{{Name: "vg_plain", LockType: san.LockNone}}})
	c.Members("vg_plain")
	r := &rig.Rig{
		T: t, Cluster: c, A: c.Hosts["kvm-a"], B: c.Hosts["kvm-b"], Jobs: map[string]*jobtest.InProcess{"kvm-a": {}}, Kill: &rig.Killer{},
	}
	r.A.StartDaemon()
	r.B.StartDaemon()
	var silent atomic.Bool
	c.Cut.Set(func(_, to, _ string) bool { return silent.Load() && to == "kvm-b" })
	investigate := func() command.Verdict {
		v, err := r.Kind(r.A, api.KindGuestMigrate).Investigate(ctx, command.Command{
			Key: "kvm-a-7", Args: json.RawMessage(`{"guest":"vm1","to":"kvm-b"}`),
			Plan: json.RawMessage(`{"guest":"vm1","to":"kvm-b","from":"kvm-a","uuid":"` + cluster.UUID(1) + `"}`), Executor: "kvm-a",
		})
		require.NoError(t, err)
		return v
	}
	assert.Equal(t, command.Verdict{Outcome: command.NotDone, Reason: "vm1 has stopped: it is not running on any host"}, investigate())
	silent.Store(true)
	v := investigate()
	assert.Equal(t, command.NotYet, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "kvm-b may be up, but did not report whether vm1 is running there")
	_, err := r.A.Engine().DeclareFenced(ctx, api.FencedRequest{Host: "kvm-b"}, "operator uid 0")
	require.NoError(t, err)
	assert.Equal(t, command.NotDone, investigate().Outcome)
}

// A host of a lockspace that cannot be read is not asked, and may run the guest.
func TestMigrationInvestigatedWhereNotAllHostsAreKnown(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	investigate := func() command.Verdict {
		v, err := r.Kind(r.A, api.KindGuestMigrate).Investigate(ctx, command.Command{
			Key: "kvm-a-7", Args: json.RawMessage(`{"guest":"vm1","to":"kvm-b"}`),
			Plan: json.RawMessage(`{"guest":"vm1","to":"kvm-b","from":"kvm-a","uuid":"` + cluster.UUID(1) + `"}`), Executor: "kvm-a",
		})
		require.NoError(t, err)
		return v
	}
	require.Equal(t, command.Verdict{Outcome: command.NotDone, Reason: "vm1 has stopped: it is not running on any host"}, investigate())
	r.Cluster.Advance(61 * time.Second) // a look at everything is due
	require.Eventually(t, func() bool {
		r.A.Engine().Kick()
		return slices.Contains(r.A.Engine().KnownVGs(), "vg_two")
	}, cluster.Patience, 10*time.Millisecond)
	_, err := r.A.Run("vgchange", "--lockstop", "vg_two")
	require.NoError(t, err)
	v := investigate()
	assert.Equal(t, command.NotYet, v.Outcome)
	assert.Contains(t, v.Reason,
		"vm1 is not running on kvm-a, kvm-b, but the list of hosts is incomplete: cannot read the hosts of volume group vg_two")
	_, err = r.A.Run("vgchange", "--lockstart", "vg_two")
	require.NoError(t, err)
	assert.Equal(t, command.NotDone, investigate().Outcome)
}
