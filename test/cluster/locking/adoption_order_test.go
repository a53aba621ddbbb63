package locking

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// An adoption with an earlier view of a guest's disks must not undo what a command has settled.
func TestOutdatedAdoptionChangesNoHold(t *testing.T) {
	suite.Ordinary(t)
	for _, test := range []struct{ attach, meanwhile bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { outdatedAdoption(t, test.attach, test.meanwhile) })
		})
	}
}

func outdatedAdoption(t *testing.T, attach, meanwhile bool) {
	c, a := one(t)
	cluster.AddVolumes(t, c, "data")
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	plug := func(attach bool) {
		if attach {
			_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/data"}, "operator uid 0")
			require.NoError(t, err)
			require.NoError(t, a.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: "/dev/vg_san/data", Target: "vdb", Format: "raw"}, false))
		} else {
			require.NoError(t, a.Virt.Detach(ctx, "vm1", "vdb", false))
		}
		require.NoError(t, a.Engine().SyncHolds(ctx, cluster.UUID(1)))
	}
	if !attach {
		plug(true)
	}
	cluster.AwaitSettled(t, a)
	engine := a.Engine().Engine
	earlier, err := engine.Tracker.Snapshot()
	require.NoError(t, err)
	var want []model.Hold
	change := sync.OnceFunc(func() {
		plug(attach)
		synctest.Wait()
		want = a.Engine().HoldsBy(cluster.UUID(1))
	})
	if !meanwhile {
		change()
	}
	adopter, resolver := *engine.Adopter, *engine.Adopter.Resolver
	adopter.Resolver, resolver.RecordVG = &resolver, func(string) string { // called after the disks are resolved
		change()
		return ""
	}
	require.NoError(t, adopter.AdoptNow(ctx, earlier, earlier.ByUUID[cluster.UUID(1)]))
	assert.Equal(t, want, a.Engine().HoldsBy(cluster.UUID(1)))
}

// An adoption that saw a commit in progress must not undo the position that the pivot has given to its target. Otherwise
// the next pivot would leave that layer untagged.
func TestAdoptionDuringAPivotKeepsTheNewTopLayer(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c, a := one(t)
		cluster.AddVolumes(t, c, "top")
		backing := "<backingStore type='block'><format type='raw'/><source dev='/dev/vg_san/vm1'/><backingStore/></backingStore>"
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "top", Format: "qcow2", Extra: backing})
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
		require.NoError(t, a.Engine().SyncHolds(ctx, cluster.UUID(1)))
		cluster.AwaitSettled(t, a)
		synctest.Wait()

		require.NoError(t, a.Virt.BlockCommit(ctx, "vm1", "vda", 0))
		require.NoError(t, a.Virt.CatchUp(ctx, "vm1", "vda"))
		engine := a.Engine().Engine
		committing, err := engine.Tracker.Snapshot()
		require.NoError(t, err)
		pivot := sync.OnceFunc(func() {
			require.NoError(t, a.Virt.Pivot(ctx, "vm1", "vda"))
			require.NoError(t, engine.Adopter.Layers.CatchUp(ctx, cluster.UUID(1)))
		})
		adopter, resolver := *engine.Adopter, *engine.Adopter.Resolver
		adopter.Resolver, resolver.RecordVG = &resolver, func(string) string {
			pivot()
			return ""
		}
		adopter.Signals = &env.Signals{} // no pass may correct the result
		require.NoError(t, adopter.AdoptNow(ctx, committing, committing.ByUUID[cluster.UUID(1)]))
		top := map[string]bool{}
		for _, h := range a.Engine().HoldsBy(cluster.UUID(1)) {
			top[h.Name] = h.Position.Top
		}
		assert.Equal(t, map[string]bool{"vg_san/vm1": true, "vg_san/top": false}, top)
	})
}
