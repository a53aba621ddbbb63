package locking

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestOtherLockDriversGetNoImageDuringAPause(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		s := rig.NewAdminSim(t, []string{"kvm-a", "kvm-b"})
		failure := func(kind string, args any) string { return s.Submit("kvm-a", kind, args).Error }
		image := filepath.Join(s.Dir, "empty.raw")
		require.NoError(t, os.WriteFile(image, make([]byte, 1<<20), 0o600))
		create := api.GuestCreateArgs{Name: "vm", Image: image, VG: "vg_san", Memory: 64 << 20, Networks: []string{"none"}}
		require.Empty(t, failure(api.KindGuestCreate, create))
		require.Empty(t, failure(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/data", Size: 4 << 20}))
		require.Empty(t, failure(api.KindGuestStart, api.StartArgs{Guest: "vm", On: "kvm-a"}))

		s.A.ConfigureLockDriver("sanlock", false)
		assert.Contains(t, failure(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm", ToVG: "vg_two"}), "uses its sanlock driver")
		plan, err := s.PlanAsStopped("kvm-a", api.KindGuestMove, api.GuestMoveArgs{Guest: "vm", ToVG: "vg_two"})
		require.NoError(t, err)
		require.Len(t, plan.Notes, 1)
		assert.Contains(t, plan.Notes[0], "guest vm must be stopped first")

		s.A.ConfigureLockDriver("lockd", false)
		require.Empty(t, failure(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm", Name: "s"}))
		snapshot := api.GuestSnapshotArgs{Guest: "vm", Name: "s"}
		assert.Contains(t, failure(api.KindSnapshotDelete, snapshot), "uses virtlockd")
		require.NoError(t, s.A.Virt.Suspend(ctx, "vm"))
		assert.Contains(t, failure(api.KindGuestAttach, api.AttachArgs{Guest: "vm", Volume: "vg_san/data"}), "resume it first")

		require.Empty(t, failure(api.KindGuestStop, api.StopArgs{Guest: "vm", Force: true}))
		assert.Empty(t, failure(api.KindSnapshotDelete, snapshot))
	})
}
