package commands

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// The journal of kvm-a is found corrupt while a job works there for kvm-c: the volumes stay the
// command's until the job has ended, and no longer. Only then kvm-c can find out what has become of
// it, without a person.
func TestHoldsOfALostRow(t *testing.T) {
	suite.Ordinary(t)
	for _, name := range []string{"copy", "erase", "move, off", "snapshot"} {
		k := rig.LongKinds()[name]
		k.After = func(r *rig.Rig) {
			assert.Empty(t, r.A.Engine().Holding())
			assert.NoError(t, r.B.Virt.Start(ctx, "vm1"))
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.Play(t, k, model.StateBackend, false, func(s *rig.Scene, goOn func()) {
				held := s.A.Engine().Holding()
				require.Len(t, held, 1)
				s.A.LoseJournal()
				time.Sleep(time.Hour)
				require.Equal(t, held, s.A.Engine().Holding())
				goOn()
				s.UntilState("kvm-c", model.StateReconciled, model.StateCompleted)
				s.IDs["kvm-a"] = s.Row("kvm-c").PeerID
			})
		})
	}
}

// moveRunning has kvm-a move the disk of vm1, which runs there, in a bubble of its own time.
func moveRunning(t *testing.T, then func(*rig.Rig, *rig.Manager, api.Command)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := rig.New(t)
		r.StartVM1()
		m := r.ManageOn(r.A, r.A.Daemon().Peers(), time.After)
		defer m.End()
		args, err := json.Marshal(rig.MoveArgs)
		require.NoError(t, err)
		c, err := m.Request(ctx, api.CommandRequest{Kind: api.KindVolumeMove, Args: args, Timeout: 60}, "operator uid 0")
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		require.Len(t, r.A.Engine().Holding(), 1)
		then(r, m, c)
	})
}

// libvirt copies on for a command that nobody knows any more: the guest has both volumes itself.
func TestHoldsOfALostMove(t *testing.T) {
	suite.Ordinary(t)
	moveRunning(t, func(r *rig.Rig, _ *rig.Manager, _ api.Command) {
		r.A.LoseJournal()
		time.Sleep(10 * time.Minute)
		assert.Empty(t, r.A.Engine().Holding())
		assert.Equal(t, "ex", r.State(r.A, "vg_two/vm1"))
		require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
		assert.Equal(t, "off", r.State(r.A, "vg_two/vm1"))
		assert.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	})
}

// After a manual pivot, only the administrator knows the current volume. Resolving the command releases its holds.
func TestHoldsOfAResolvedCommand(t *testing.T) {
	suite.Ordinary(t)
	moveRunning(t, func(r *rig.Rig, m *rig.Manager, c api.Command) {
		synctest.Wait()
		require.NoError(t, r.A.Virt.CatchUp(ctx, "vm1", "vda"))
		require.NoError(t, r.A.Virt.Pivot(ctx, "vm1", "vda"))
		require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
		require.Eventually(t, func() bool {
			var err error
			c, err = m.View(ctx, c.ID, false)
			return err == nil && c.State == string(model.StateReconcileSkip)
		}, 72*time.Hour, time.Minute, "%+v", &c)
		require.Contains(t, c.Why, "it cannot be determined whether vg_san/vm1 or vg_two/vm1 has the current data")
		require.Equal(t, "ex", r.State(r.A, "vg_two/vm1"))
		_, err := m.Resolve(ctx, c.ID, api.ResolveRequest{As: string(command.DoneWord), Why: "it is on vg_two"}, "operator uid 0")
		require.NoError(t, err)
		assert.Equal(t, "off", r.State(r.A, "vg_two/vm1"))
	})
}
