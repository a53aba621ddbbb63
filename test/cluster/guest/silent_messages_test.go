package guest

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestPruneWarnsOnceOfASilentHost(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		s.silenceB()
		outcome := s.must(api.KindVolumePrune, pruneVM1).Outcome
		assert.Equal(t, 1, strings.Count(outcome, "kvm-b does not answer"), outcome)
	})
}

func TestDeletedGuestIsRestoredAsANewOneBesideSilence(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(_ *testing.T, s silentSite) {
		s.silenceB()
		s.must(api.KindGuestDelete, deleteVM1)
		s.refuses(api.KindBackupRestore, restoreVM1, "restore to a new guest with --name")
		s.must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Name: "vm1"})
	})
}

func TestUntaggedFormatIsNamedBesideSilence(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		require.NoError(t, s.Run("kvm-a", "", "lvchange", "--deltag", model.TagFormat+"raw", "vg_san/base"))
		s.silenceB()
		args := rig.CreateArgs(func(a *api.GuestCreateArgs) { a.VG = "vg_san" })
		s.refuses(api.KindGuestCreate, args, "vg_san/base has no tag virtlvm.format=FORMAT")
	})
}

func TestStartNowNeedsNoSilentHost(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	r.SetMemory(r.A, 1024)
	r.B.Node().Profiles.Pass(ctx)
	r.B.StopDaemon()
	args, _ := vmwareGuest(t)
	_, _, err := planImport(r, args, true)
	require.NoError(t, err)
}

func TestEarlierDiscardGivesUpNoLaterImage(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/vm2", Size: 4 << 20})
		cluster.Define(t, s.A, "vm2", 2, cluster.Disk{Path: "vm2"})
		cluster.Define(t, s.b, "vm2", 2, cluster.Disk{Path: "vm2"})
		require.NoError(t, s.A.Node().Registry.DiscardSaved(ctx, cluster.UUID(2), nil)) // for a start that then fails
		time.Sleep(10 * time.Minute)

		require.NoError(t, s.b.Virt.Start(ctx, "vm2"))
		require.NoError(t, s.b.Virt.ManagedSave(ctx, "vm2"))
		s.silenceB()
		require.ErrorContains(t, s.A.Virt.Start(ctx, "vm2"), "it has a managed-save image on kvm-b")
	})
}
