package locking

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// A caller takes a volume that it has listed, and then misses, for removed.
func TestViewNeverReturnsToAnEarlierListing(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_two", "data", rig.Size)
	operation := view.New(t.Context())
	list := func() []string {
		volumes, err := r.B.Engine().ManagedVolumes(operation)
		require.NoError(t, err)
		return model.Names(volumes)
	}
	list()

	r.SucceedsOn(r.A, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/new", Size: rig.Size})
	r.SucceedsOn(r.B, api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/unrelated", Size: rig.Size})

	require.Contains(t, list(), "vg_san/new")
	assert.Contains(t, list(), "vg_san/new")
	_, err := r.B.Engine().Lookup(operation, "vg_san/new")
	assert.NoError(t, err)
}
