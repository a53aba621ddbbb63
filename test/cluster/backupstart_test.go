package cluster

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster/suite"
)

func TestStartedRestoreSurvivesItsHost(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.must(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
		s.startOn(s.a)
		for block := range int64(3) {
			s.Write("kvm-a", "vm1", "vda", block*clusterBytes, byte(block+1))
			require.Empty(t, s.backUp().Error)
		}
		s.must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		s.showToGuests(s.dir)
		source := s.backups("vm1")[1]
		// The copy cannot begin while the backup fails its verification.
		sums, _ := filepath.Glob(s.dir + "/vm1/" + source.ID + "*.sums")
		backupfixture.Flip(t, sums[0])
		volume := s.restore(api.BackupRestoreArgs{Backup: source.ID, Start: true}).Disks[0].To
		s.Write("kvm-a", "vm1", "vda", 3*clusterBytes, 9)
		time.Sleep(10 * time.Second)
		assert.Regexp(t, "restore of guest vm1 .* checksum", fmt.Sprint(s.a.Engine().Reporter.Health.Problems()))
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestMigrate, migrateArgs).Error, "being restored")
		require.ErrorContains(t, s.Run("kvm-a", "", "virsh", "migrate", "vm1", "kvm-b"), "being restored")
		assert.Contains(t, s.Submit("kvm-a", api.KindSnapshotCreate, ofVM1("one")).Error, "being restored")

		backupfixture.Flip(t, sums[0])
		s.stop[s.a]()
		assert.Empty(t, s.Submit("kvm-b", api.KindBackupVerify, api.BackupVerifyArgs{Dir: s.dir}).Error)
		prune := api.BackupPruneArgs{Guest: "vm1", Dir: s.dir, Keep: 1}
		assert.Contains(t, s.Submit("kvm-b", api.KindBackupPrune, prune).Outcome, "removed: 0")
		s.Fail("kvm-a")
		time.Sleep(3 * time.Minute)
		require.NotContains(t, s.tags(volume), model.TagRestoring, s.b.Engine().Reporter.Health.Problems())
		assert.Contains(t, s.must(api.KindBackupPrune, prune).Outcome, "removed: 2")
		content := s.flatContent(volume)
		for block, want := range []byte{1, 2, 0, 9} {
			assert.Equal(t, want, content[block*clusterBytes])
		}
		s.recover(s.a)
		assert.NotContains(t, s.definitionOf(s.a, "vm1")+s.definitionOf(s.b, "vm1"), source.ID)
	})
}

func TestStartedRestoreCrashes(t *testing.T) {
	suite.Sweep(t)
	var b backupCommands
	eachCrash(t, func(r *rig) {
		b.prepare(r)
		b.restore.Start = true
		r.showToGuests(b.read.Dir)
		r.noSteps()
	}, func(t *testing.T, r *rig) {
		v := r.mustAsk(r.a, api.KindBackupRestore, b.restore).end()
		defer func(hit string) { r.kill.hit = hit }(r.kill.hit)
		r.kill.again(0, false)
		if r.exists("vg_san/restored-vda") {
			require.Contains(t, v.Reason, "the guest remains")
			assert.Contains(t, r.completes(api.KindBackupPrune, b.prune), "removed: 0")
			assert.Contains(t, r.completes(api.KindVolumeFlatten, api.FlattenArgs{Volume: r.restoredVolume("restored")}), "completely restored")
		}
		assert.Contains(t, r.completes(api.KindBackupPrune, b.prune), "removed: 1")
		r.notRestored()
	})
}

func TestExcludedDisksAndSingleDisks(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.volume("vg_san", "scratch", rigSize)
		s.addGuest(1, Disk{Path: "scratch"})
		s.must(api.KindSnapshotCreate, ofVM1("one"))
		require.Empty(t, s.backUp().Error)
		before := s.definitionOf(s.a, "vm1")
		single := s.restore(api.BackupRestoreArgs{Disk: "vdb"}).Disks
		require.Len(t, single, 1)
		assert.Equal(t, "raw", single[0].Format, "as before the snapshot")
		assert.Equal(t, before, s.definitionOf(s.a, "vm1"))

		assert.Contains(t, s.backUp("vdx").Error, `no disk "vdx"`)
		s.must(api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdb"}})
		assert.Contains(t, s.backUp("vda").Error, "all disks")
		assert.Contains(t, s.backUp().Outcome, "vdb (excluded)")
		assert.Equal(t, []string{"vdb"}, s.restore(api.BackupRestoreArgs{Name: "copy"}).Excluded)
		assert.NotContains(t, s.definitionOf(s.a, "copy"), "scratch")

		s.must(api.KindSnapshotDelete, ofVM1("one"))
		s.restore(api.BackupRestoreArgs{})
		assert.NotContains(t, s.definitionOf(s.a, "vm1"), "scratch-layer")
		assert.Contains(t, s.definitionOf(s.a, "vm1"), "vg_san/scratch")
		s.startOn(s.a)
	})
}
