package backup

import (
	"encoding/json"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestCommandsFindTheDirectoryAndTakeADate(t *testing.T) {
	suite.Ordinary(t)
	withNightly(t, api.BackupPolicySetArgs{}, func(t *testing.T, s *rig.BackupSim) {
		s.After(time.Hour)
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: t.TempDir()})
		var list api.BackupList
		require.NoError(t, json.Unmarshal(s.Must(api.KindBackupList, api.BackupListArgs{Guest: "vm1"}).Answer, &list))
		all := list.Backups
		require.Len(t, all, 3)
		slices.SortFunc(all, func(a, b api.Backup) int { return a.Created.Compare(b.Created) })
		assert.Contains(t, s.Must(api.KindBackupVerify, api.BackupVerifyArgs{}).Outcome, "verified: 3")

		restore := func(backup string) string {
			c := s.Submit("kvm-a", api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Backup: backup, Disk: "vda"})
			return c.Outcome + c.Error
		}
		for selected, want := range map[string]string{
			"":        "from backup " + all[2].ID,
			all[1].ID: "from backup " + all[1].ID,
			all[0].Created.Local().Format(time.DateOnly): "from backup " + all[0].ID,
			"2027-01-03 12:30 UTC":                       "from backup " + all[1].ID,
			"2027-01-09":                                 "the last one before that day is " + all[2].ID,
			"2026-01-01":                                 "or earlier",
			all[2].ID[:20]:                               "contains no backup",
		} {
			assert.Contains(t, restore(selected), want)
		}

		require.NoError(t, os.RemoveAll(s.Dir))
		assert.Contains(t, restore(""), "--dir", "the policy may have a later backup")
		assert.Contains(t, restore(all[2].ID), "was restored")
	})
}

func TestPolicyRunsOnRequest(t *testing.T) {
	suite.Ordinary(t)
	withNightly(t, api.BackupPolicySetArgs{Last: new(2)}, func(t *testing.T, s *rig.BackupSim) {
		before := s.Status()["vm1"]
		s.AddGuest(2)
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupPolicyRun, api.BackupPolicyRunArgs{Name: "other"}).Error, "does not exist")
		unselected := api.BackupPolicyRunArgs{Name: "nightly", Guests: []string{"vm9"}}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupPolicyRun, unselected).Error, "does not back up")

		s.Must(api.KindBackupPolicyRun, rig.RunNightly)
		assert.Equal(t, api.BackupDue, s.Status()["vm1"].State)
		s.After(time.Minute)
		after := s.Status()["vm1"]
		assert.Greater(t, after.LastSuccess, before.LastSuccess)
		assert.Equal(t, before.NextRun, after.NextRun)
		assert.Zero(t, after.Requested)
		assert.Len(t, s.Backups("vm1"), 2)
		assert.Len(t, s.Backups("vm2"), 1)

		s.SetPolicy(api.BackupPolicySetArgs{Schedule: api.Never})
		require.NoError(t, os.Rename(s.Dir, s.Dir+".away"))
		s.Must(api.KindBackupPolicyRun, rig.RunNightly)
		s.After(time.Second)
		assert.Equal(t, api.BackupFailed, s.Status()["vm2"].State)
		require.NoError(t, os.Rename(s.Dir+".away", s.Dir))
		s.Must(api.KindBackupPolicyRun, rig.RunNightly)
		s.After(time.Second)
		assert.Equal(t, api.BackupSuspended, s.Status()["vm2"].State)
		assert.Len(t, s.Backups("vm2"), 2)
	})
}

func TestNewPoliciesCompress(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.SetPolicy(api.BackupPolicySetArgs{Compress: new(false)})

		for _, step := range []struct {
			args       api.BackupPolicySetArgs
			compressed bool
		}{
			{api.BackupPolicySetArgs{Name: "nightly", Last: new(3)}, false},
			{api.BackupPolicySetArgs{Name: "new"}, true},
			{api.BackupPolicySetArgs{Name: "new", Compress: new(false)}, false},
			{api.BackupPolicySetArgs{Name: "nightly", Compress: new(true)}, true},
		} {
			s.SetPolicy(step.args)
			s.Must(api.KindBackupPolicyRun, api.BackupPolicyRunArgs{Name: step.args.Name})
			s.After(time.Minute)
			assert.Equal(t, step.compressed, latestBackup(s).Disks[0].Compressed, step.args)
		}
	})
}
