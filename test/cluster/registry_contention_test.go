package cluster

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestStartWaitsForAnotherHostsRecordUpdate(t *testing.T) {
	suite.Ordinary(t)
	r, _ := registeredRig(t)
	commands, update := r.a.Daemon().engine.Commands, activation.Work{Key: model.RegistryKey(UUID(1)), Guest: UUID(1)}
	_, err := commands.Acquire(ctx, update, vm1Record, model.RoleMirror)
	require.NoError(t, err)
	var ended sync.WaitGroup
	r.c.Cut.Set(func(_, _, route string) bool {
		if route == api.CallRelease.Path {
			ended.Go(func() {
				time.Sleep(100 * time.Millisecond)
				assert.NoError(t, commands.ReleaseHolds(ctx, update.Key))
			})
		}
		return false
	})
	assert.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	ended.Wait()
	assert.Equal(t, "ex", r.state(r.b, vm1Record))
}

func TestStartRetriesIfTheHolderHasJustReleased(t *testing.T) {
	suite.Ordinary(t)
	r, _ := registeredRig(t)
	_, err := r.c.SAN.AddFault(san.Fault{
		Kind: san.FaultExit, Host: r.b.Name, Tool: "lvchange", Match: "-aey", Times: 1, Stderr: "  LV locked by other host: " + vm1Record + "\n",
	})
	require.NoError(t, err)
	require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "ex", r.state(r.b, vm1Record))
}
