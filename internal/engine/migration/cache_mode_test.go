package migration

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// A migration that copies other disks can bring a definition with a harmless cache mode.
func TestCacheModeOfTheSourceCountsForAVolumeThatIsNotCopied(t *testing.T) {
	d := &domain.Domain{Disks: []domain.Disk{
		{Target: "vda", Role: model.RoleWritable, Cache: "none"},
		{Target: "vdb", Role: model.RoleWritable, Cache: "none"},
	}}
	images := []inventory.Image{{Disk: "vda", Managed: true}, {Disk: "vdb"}}

	require.NoError(t, checkCacheModes(d, images, Arrival{}, api.LendAnswer{IgnoreFlushes: []string{"vdb"}}))
	err := checkCacheModes(d, images, Arrival{}, api.LendAnswer{IgnoreFlushes: []string{"vda"}})
	require.ErrorContains(t, err, "disk vda has cache mode unsafe")
}
