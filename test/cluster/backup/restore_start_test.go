package backup

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestStartedRestoreSurvivesItsHost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.Must(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
		s.StartOn(s.A)
		for block := range int64(3) {
			s.Write("kvm-a", "vm1", "vda", block*rig.ClusterBytes, byte(block+1))
			require.Empty(t, s.BackUp().Error)
		}
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		s.ShowToGuests(s.Dir)
		source := s.Backups("vm1")[1]
		// The copy cannot begin while the backup fails its verification.
		sums, _ := filepath.Glob(s.Dir + "/vm1/" + source.ID + "*.sums")
		backupfixture.Flip(t, sums[0])
		volume := s.Restore(api.BackupRestoreArgs{Backup: source.ID, Start: true}).Disks[0].To
		s.Write("kvm-a", "vm1", "vda", 3*rig.ClusterBytes, 9)
		time.Sleep(10 * time.Second)
		assert.Regexp(t, "restore of guest vm1 .* checksum", fmt.Sprint(s.A.Engine().Reporter.Health.Problems()))
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestMigrate, rig.MigrateArgs).Error, "being restored")
		require.ErrorContains(t, s.Run("kvm-a", "", "virsh", "migrate", "vm1", "kvm-b"), "being restored")
		assert.Contains(t, s.Submit("kvm-a", api.KindSnapshotCreate, rig.SnapshotOfVM1("one")).Error, "being restored")

		backupfixture.Flip(t, sums[0])
		s.StopLoops[s.A]()
		assert.Empty(t, s.Submit("kvm-b", api.KindBackupVerify, api.BackupVerifyArgs{Dir: s.Dir}).Error)
		prune := api.BackupPruneArgs{Guest: "vm1", Dir: s.Dir, Keep: 1}
		assert.Contains(t, s.Submit("kvm-b", api.KindBackupPrune, prune).Outcome, "removed: 0")
		s.Fail("kvm-a")
		time.Sleep(3 * time.Minute)
		require.NotContains(t, s.Tags(volume), model.TagRestoring, s.B.Engine().Reporter.Health.Problems())
		assert.Contains(t, s.Must(api.KindBackupPrune, prune).Outcome, "removed: 2")
		content := s.FlatContent(volume)
		for block, want := range []byte{1, 2, 0, 9} {
			assert.Equal(t, want, content[block*rig.ClusterBytes])
		}
		s.RecoverHost(s.A)
		assert.NotContains(t, s.DefinitionOf(s.A, "vm1")+s.DefinitionOf(s.B, "vm1"), source.ID)
	})
}

// An offline copy would keep the guest from starting again until it has ended.
func TestStartedRestoreLeavesAStoppedGuestAlone(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		var held atomic.Bool
		verificationMayGoOn := make(chan struct{})
		goOn := sync.OnceFunc(func() { close(verificationMayGoOn) })
		defer goOn()
		for _, jobs := range s.Jobs {
			run := jobs.Run
			jobs.Run = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
				if slices.Contains(argv, "verify-backups") {
					held.Store(true)
					<-verificationMayGoOn
				}
				return run(ctx, argv, stdout, stderr)
			}
		}
		s.AddGuest(1)
		require.Empty(t, s.BackUp().Error)
		s.ShowToGuests(s.Dir)
		volume := s.Restore(api.BackupRestoreArgs{Start: true}).Disks[0].To
		time.Sleep(10 * time.Second)
		require.True(t, held.Load(), "the verification has not begun")

		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		time.Sleep(10 * time.Second)
		goOn()
		time.Sleep(time.Minute)

		assert.Contains(t, s.Tags(volume), model.TagRestoring)
	})
}

func TestStartedRestoreCrashes(t *testing.T) {
	suite.Sweep(t)
	var b rig.BackupCommands
	rig.EachCrash(t, func(r *rig.Rig) {
		b.Prepare(r)
		b.Restore.Start = true
		r.ShowToGuests(b.Read.Dir)
		r.NoSteps()
	}, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindBackupRestore, b.Restore).End()
		defer func(hit string) { r.Kill.Hit = hit }(r.Kill.Hit)
		r.Kill.ArmAgain(0, false)
		if r.Exists("vg_san/restored-vda") {
			require.Contains(t, v.Reason, "the guest remains")
			assert.Contains(t, r.Completes(api.KindBackupPrune, b.Prune), "removed: 0")
			assert.Contains(t, r.Completes(api.KindVolumeFlatten, api.FlattenArgs{Volume: r.RestoredVolume("restored")}), "completely restored")
		}
		assert.Contains(t, r.Completes(api.KindBackupPrune, b.Prune), "removed: 1")
		notRestored(r)
	})
}

func TestExcludedDisksAndSingleDisks(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddVolume("vg_san", "scratch", rig.Size)
		s.AddGuest(1, cluster.Disk{Path: "scratch"})
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		require.Empty(t, s.BackUp().Error)
		before := s.DefinitionOf(s.A, "vm1")
		single := s.Restore(api.BackupRestoreArgs{Disk: "vdb"}).Disks
		require.Len(t, single, 1)
		assert.Equal(t, "raw", single[0].Format, "as before the snapshot")
		assert.Equal(t, before, s.DefinitionOf(s.A, "vm1"))

		assert.Contains(t, s.BackUp("vdx").Error, `no disk "vdx"`)
		s.Must(api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdb"}})
		assert.Contains(t, s.BackUp("vda").Error, "all disks")
		assert.Contains(t, s.BackUp().Outcome, "vdb (excluded)")
		assert.Equal(t, []string{"vdb"}, s.Restore(api.BackupRestoreArgs{Name: "copy"}).Excluded)
		assert.NotContains(t, s.DefinitionOf(s.A, "copy"), "scratch")

		s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
		s.Restore(api.BackupRestoreArgs{})
		assert.NotContains(t, s.DefinitionOf(s.A, "vm1"), "scratch-layer")
		assert.Contains(t, s.DefinitionOf(s.A, "vm1"), "vg_san/scratch")
		s.StartOn(s.A)
	})
}
