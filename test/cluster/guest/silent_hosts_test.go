package guest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// silentSite has the registered guest vm1 on three hosts, with a backup. Its disk is moved, so that vg_san/vm1 is a leftover.
type silentSite struct {
	*rig.AdminSim
	b, c *cluster.Host
}

func withSilentSite(t *testing.T, test func(*testing.T, silentSite)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		sim := rig.NewAdminSim(t, []string{"kvm-a", "kvm-b", "kvm-c"})
		s := silentSite{sim, sim.Cluster.Hosts["kvm-b"], sim.Cluster.Hosts["kvm-c"]}
		s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/vm1", Size: 4 << 20, Format: "qcow2"})
		cluster.Define(t, s.A, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
		s.must(api.KindGuestRegister, rig.VM1Args)
		s.must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})
		s.must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"})
		s.AddTemplate()
		test(t, s)
	})
}

func (s silentSite) must(kind string, args any) api.Command {
	s.T.Helper()
	c := s.Submit("kvm-a", kind, args)
	require.Empty(s.T, c.Error, kind)
	require.NotZero(s.T, c.Finished, "%s: %s", kind, c.Why)
	return c
}

func (s silentSite) refuses(kind string, args any, reason string) {
	s.T.Helper()
	assert.Contains(s.T, s.Submit("kvm-a", kind, args).Error, reason, kind)
}

// silenceB cuts kvm-b off once the others have its profile.
func (s silentSite) silenceB() {
	time.Sleep(time.Minute)
	s.Silence("kvm-b")
}

func (s silentSite) reconnect() {
	s.Silence("")
	time.Sleep(2 * time.Minute)
}

var (
	restoreVM1     = api.BackupRestoreArgs{Guest: "vm1"}
	deleteVM1      = api.GuestDeleteArgs{Guest: "vm1"}
	pruneVM1       = api.PruneArgs{Guest: "vm1"}
	deleteLeftover = api.DeleteArgs{Volume: "vg_san/vm1"}
	compactVM1     = api.CompactArgs{Volume: "vg_two/vm1"}
)

// besideSilence are the commands that can do without a silent host. Each needs the snapshot "one" or does not mind it.
func besideSilence() map[string]admin.Request {
	return map[string]admin.Request{
		"restore":         {Kind: api.KindBackupRestore, Args: restoreVM1},
		"guest delete":    {Kind: api.KindGuestDelete, Args: deleteVM1},
		"prune":           {Kind: api.KindVolumePrune, Args: pruneVM1},
		"volume delete":   {Kind: api.KindVolumeDelete, Args: deleteLeftover},
		"zeroing delete":  {Kind: api.KindVolumeDelete, Args: api.DeleteArgs{Volume: "vg_san/vm1", Zero: true}},
		"compact":         {Kind: api.KindVolumeCompact, Args: compactVM1},
		"snapshot delete": {Kind: api.KindSnapshotDelete, Args: rig.SnapshotOfVM1("one")},
	}
}

func (s silentSite) prepareFor(r admin.Request) {
	if r.Kind == api.KindSnapshotDelete {
		s.must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
	}
}

func TestRegisteredGuestNeedsNoSilentHost(t *testing.T) {
	suite.Ordinary(t)
	for name, r := range besideSilence() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSilentSite(t, func(t *testing.T, s silentSite) {
				s.prepareFor(r)
				s.silenceB()
				c := s.must(r.Kind, r.Args)
				assert.NotContains(t, c.Outcome, "remains:")
				assert.Empty(t, s.A.Engine().Holding())

				s.reconnect()
				if r.Kind == api.KindGuestDelete {
					assert.False(t, s.IsDefined(s.b))
					assert.Equal(t, []string{"vg_san/base"}, cluster.SortedKeys(s.Volumes()))
					return
				}
				require.NoError(t, s.b.Virt.Start(ctx, "vm1"))
				assert.Equal(t, s.Declared(s.A), s.Declared(s.b))
			})
		})
	}
}

func TestSilentHostWithoutAProfileIsAwaited(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		s.must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		s.silenceB()
		stored := model.DirReported.Path(s.A.Node().Config().Paths.StateDir) + "/kvm-b.json"
		for _, content := range []string{`{"version":1,"guests":[]}`, `{"version":1,"profile":{"version":1,"unread":["guests"]}}`, "{"} {
			require.NoError(t, os.WriteFile(stored, []byte(content), 0o600))
			const missing = "kvm-a has no profile of it"
			s.refuses(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir}, missing)
			s.refuses(api.KindGuestCreate, rig.CreateArgs(), missing)
			s.refuses(api.KindGuestDelete, deleteVM1, missing)
			s.refuses(api.KindVolumePrune, pruneVM1, missing)
			s.refuses(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"), missing)
		}
	})
}

func TestGuestOnASilentHostIsAwaited(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		s.silenceB()
		require.NoError(t, s.b.Virt.Start(ctx, "vm1"))
		const missing = "it holds the record of guest vm1"
		s.refuses(api.KindBackupRestore, restoreVM1, missing)
		s.refuses(api.KindGuestDelete, deleteVM1, missing)
		s.refuses(api.KindVolumePrune, pruneVM1, missing)
		s.refuses(api.KindVolumeDelete, deleteLeftover, missing)
		assert.True(t, s.Exists("vg_san/vm1"))
	})
}

func TestSpaceOfARunningGuestIsFreedBesideSilence(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		require.NoError(t, s.c.Virt.Start(ctx, "vm1"))
		s.must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		s.silenceB()
		s.must(api.KindVolumePrune, pruneVM1)
		s.must(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
		s.must(api.KindVolumeCompact, compactVM1)
		assert.False(t, s.Exists("vg_san/vm1"))
		assert.Len(t, s.Volumes(), 3, "the template, the record and the disk")
	})
}

func TestOnlyWhatIsAttributedIsFreedBesideSilence(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/vm2", Size: 4 << 20})
		s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/spare", Size: 4 << 20})
		cluster.Define(t, s.A, "vm2", 2, cluster.Disk{Path: "vm2"})
		s.must(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm2", ToVG: "vg_two"})
		s.silenceB()

		const unattributed = "the volume belongs to no registered guest"
		s.refuses(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/spare"}, unattributed)
		s.refuses(api.KindVolumePrune, api.PruneArgs{Guest: "vm2"}, unattributed)
		s.refuses(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm2"}, "which is not registered")
		s.refuses(api.KindGuestClone, api.CloneArgs{Guest: "vm2", Name: "copy"}, "which is not registered")
		s.refuses(api.KindVolumeErase, api.EraseArgs{Volume: "vg_two/vm1"}, "cannot determine whether a guest on kvm-b uses")

		var result api.PruneResult
		require.NoError(t, json.Unmarshal(s.must(api.KindVolumePrune, api.PruneArgs{}).Answer, &result))
		assert.Equal(t, []string{"vg_san/vm1"}, result.Deleted)
		assert.Contains(t, fmt.Sprint(result.Kept), unattributed)
	})
}

func TestProfileOfASilentHostRefuses(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		cluster.Define(t, s.b, "web", 2, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "/dev/vg_two/vm1"})
		s.silenceB()

		const use = "is used by guest web on kvm-b, which does not answer"
		s.refuses(api.KindGuestCreate, rig.CreateArgs(), "another guest named web already exists on kvm-b")
		s.refuses(api.KindVolumeDelete, deleteLeftover, use)
		s.refuses(api.KindBackupRestore, restoreVM1, use)
		assert.Contains(t, s.must(api.KindGuestDelete, deleteVM1).Outcome, use)
		assert.True(t, s.Exists("vg_san/vm1"))
		assert.True(t, s.Exists("vg_two/vm1"))
	})
}

func TestSavedGuestKeepsItsMemoryBesideSilence(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		require.NoError(t, s.b.Virt.Start(ctx, "vm1"))
		require.NoError(t, s.b.Virt.ManagedSave(ctx, "vm1"))
		s.silenceB()
		s.refuses(api.KindVolumePrune, pruneVM1, "has saved memory")
		s.refuses(api.KindBackupRestore, restoreVM1, "has a managed-save image on kvm-b")
		require.NoError(t, s.b.Virt.Start(ctx, "vm1"))
	})
}

func TestRestoreAfterLostStorageAwaitsASilentHost(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		s.silenceB()
		require.NoError(t, s.Run("kvm-a", "", "lvremove", "-y", "vg_two/vm1"))
		s.refuses(api.KindBackupRestore, restoreVM1, "no lock of the lost storage")
	})
}

func TestGuestsAreCreatedBesideSilence(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		s.silenceB()
		assert.Contains(t, s.must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "copy"}).Outcome, "kvm-b does not answer")
		s.must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Name: "restored"})
		s.must(api.KindGuestCreate, rig.CreateArgs(func(a *api.GuestCreateArgs) { a.VG = "vg_san" }))
		again := s.Submit("kvm-b", api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "restored"})
		assert.Contains(t, again.Error, "another guest named restored")

		// Nothing can show a definition that is as new as this one.
		cluster.Define(t, s.b, "twin", 9)
		s.must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "twin"})
		s.reconnect()
		assert.NotEmpty(t, s.DefinitionOf(s.b, "copy"))
		assert.Contains(t, s.DefinitionOf(s.b, "twin"), cluster.UUID(9))
		assert.Contains(t, rig.ProblemsOf(s.b), "has its name on kvm-b")
	})
}

// At every point of each command, the silent host either cannot start the guest, or nothing of the guest is removed afterwards.
func TestSilentHostCannotStartWhatIsBeingDestroyed(t *testing.T) {
	suite.Sweep(t)
	for name, r := range besideSilence() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r.Host = "kvm-a"
			for point, isReached := 1, true; isReached; point++ {
				if suite.Sampled() && point%5 != 3 {
					continue
				}
				withSilentSite(t, func(_ *testing.T, s silentSite) { isReached = s.startDuring(r, point) })
			}
		})
	}
}

// startDuring reports whether the command has a point.
func (s silentSite) startDuring(r admin.Request, point int) (isReached bool) {
	s.prepareFor(r)
	s.silenceB()
	before := s.Volumes()
	var inUse []string
	c := s.Race(r, point, func() {
		isReached = true
		if s.b.Virt.Start(ctx, "vm1") != nil {
			return
		}
		for name := range s.Volumes() {
			if before[name] != nil {
				inUse = append(inUse, name)
			}
		}
	})
	assert.Subset(s.T, cluster.SortedKeys(s.Volumes()), inUse, "point %d", point)
	assert.True(s.T, c.Error != "" || c.Outcome != "", "point %d: the command does not end: %s", point, c.Why)
	return isReached
}

func TestFailedRestoreBesideSilenceReleasesItsGuest(t *testing.T) {
	suite.Ordinary(t)
	withSilentSite(t, func(t *testing.T, s silentSite) {
		s.silenceB()
		before := cluster.SortedKeys(s.Volumes())
		s.Cluster.At.Set(func(_ context.Context, _ *cluster.Daemon, p cluster.Point) {
			if p.After && strings.Contains(p.What, "lvcreate") {
				assert.NoError(t, os.RemoveAll(s.Dir))
			}
		})
		c := s.Submit("kvm-a", api.KindBackupRestore, restoreVM1)
		require.NotZero(t, c.Finished, c.Why)
		assert.NotEmpty(t, c.Error)
		assert.Equal(t, before, cluster.SortedKeys(s.Volumes()))
		require.NoError(t, s.A.Virt.Start(ctx, "vm1"))
	})
}
