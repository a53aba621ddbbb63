package guest

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestStartWaitsForAnotherHostsRecordUpdate(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		r, _ := rig.NewRegistered(t)
		commands, update := r.A.Daemon().Engine.Commands, activation.Owner{Key: model.RegistryKey(cluster.UUID(1)), Guest: cluster.UUID(1)}
		_, err := commands.Acquire(ctx, update, rig.VM1Record, model.RoleMirror)
		require.NoError(t, err)
		var ended sync.WaitGroup
		r.Cluster.Cut.Set(func(_, _, route string) bool {
			if route == api.CallRelease.Path {
				ended.Go(func() {
					time.Sleep(100 * time.Millisecond)
					assert.NoError(t, commands.ReleaseHolds(ctx, update.Key))
				})
			}
			return false
		})
		assert.NoError(t, r.B.Virt.Start(ctx, "vm1"))
		ended.Wait()
		assert.Equal(t, "ex", r.State(r.B, rig.VM1Record))
	})
}

// The daemon stores the end of a run in the background, so its update can overlap with a command that follows the stop.
func TestRemovalOfARecordWaitsForItsUpdate(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range map[string]any{api.KindGuestUnregister: rig.VM1Args, api.KindGuestDelete: rig.DeleteVM1} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, _ := rig.NewRegistered(t)
				commands := r.A.Daemon().Engine.Commands
				update := activation.Owner{Key: model.RegistryKey(cluster.UUID(1)), Guest: cluster.UUID(1)}
				work := r.MustAsk(r.A, kind, args)
				_, err := commands.Acquire(ctx, update, rig.VM1Record, model.RoleMirror)
				require.NoError(t, err)

				var ended sync.WaitGroup
				ended.Go(func() {
					time.Sleep(2 * time.Second)
					assert.NoError(t, commands.ReleaseHolds(ctx, update.Key))
				})
				verdict := work.End()
				ended.Wait()
				assert.Equal(t, command.Done, verdict.Outcome, verdict.Reason)
				assert.False(t, r.Exists(rig.VM1Record))
			})
		})
	}
}

func TestStartRetriesIfTheHolderHasJustReleased(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewRegistered(t)
	_, err := r.Cluster.SAN.AddFault(san.Fault{
		Kind: san.FaultExit, Host: r.B.Name, Tool: "lvchange", Match: "-aey", Times: 1,
		Stderr: "  LV locked by other host: " + rig.VM1Record + "\n",
	})
	require.NoError(t, err)
	require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "ex", r.State(r.B, rig.VM1Record))
}
