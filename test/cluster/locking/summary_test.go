package locking

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/health"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// The metrics summary counts holds, changes and passes.
func TestSummary(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := two(t) // vm1 runs on A
	s := a.Engine().Summary()
	assert.True(t, s.Ready)
	assert.Equal(t, 1, s.Holds.Exclusive)
	assert.Equal(t, 1, s.Changes[health.Change{Kind: "activate", Cause: "hook", State: "COMPLETED"}])
	require.ErrorContains(t, b.Virt.Start(ctx, "vm1"), "is held exclusively by kvm-a")
	assert.Equal(t, 1, b.Engine().Summary().Changes[health.Change{Kind: "activate", Cause: "hook", State: "FAILED"}])
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	require.Eventually(t, func() bool {
		a.Engine().Kick()
		s = a.Engine().Summary()
		return s.Holds.Exclusive+s.Holds.Ending == 0 && s.Passes["ok"] > 0
	}, cluster.Patience, 20*time.Millisecond)
	assert.Empty(t, s.Pending)
	assert.Zero(t, s.Problems)
}

func TestStatusCountsVolumesImmediately(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	count := func() (n int) {
		for _, vg := range r.A.Engine().Status(ctx).VGs {
			n += vg.Volumes
		}
		return n
	}
	r.MustAsk(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/new", Size: rig.Size}).End()
	assert.Equal(t, 2, count(), "vm1 and the new volume")
	r.MustAsk(r.A, api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/new"}).End()
	assert.Equal(t, 1, count())
}
