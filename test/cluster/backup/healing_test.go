package backup

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// withNightly runs a test after the policy has backed up vm1 on 2 and 3 January.
func withNightly(t *testing.T, a api.BackupPolicySetArgs, test func(*testing.T, *rig.BackupSim)) {
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.SetPolicy(a)
		s.After(oneDay)
		s.After(oneDay)
		require.Equal(t, api.BackupOK, s.Status()["vm1"].State)
		test(t, s)
	})
}

func removeFiles(t *testing.T, pattern string) {
	paths, err := filepath.Glob(pattern)
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		require.NoError(t, os.RemoveAll(path))
	}
}

func TestEachCommandReportsALoss(t *testing.T) {
	suite.Sweep(t)
	for name, c := range map[string]struct {
		kind string
		args any
		lost string // ID stands for the latest backup
		text string
	}{
		"list, an image":       {api.KindBackupList, api.BackupListArgs{}, "vm1/ID.*qcow2", "is missing"},
		"list, all":            {api.KindBackupList, api.BackupListArgs{}, "vm1", "have vanished"},
		"verify, a backup":     {api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1"}, "vm1/ID.*", "have vanished"},
		"restore, the sums":    {api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Name: "new"}, "vm1/ID.*sums", "is missing"},
		"restore, all":         {api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1"}, "vm1", "have vanished"},
		"test, the definition": {api.KindBackupTest, api.BackupTestArgs{Guest: "vm1"}, "vm1/ID.xml", "is missing"},
		"the policy, an image": {api.KindBackupPolicyRun, rig.RunNightly, "vm1/ID.*qcow2", "is missing"},
	} {
		t.Run(name, func(t *testing.T) {
			withNightly(t, api.BackupPolicySetArgs{}, func(t *testing.T, s *rig.BackupSim) {
				removeFiles(t, s.Dir+"/"+strings.Replace(c.lost, "ID", latestBackup(s).ID, 1))
				s.Submit("kvm-a", c.kind, c.args)
				assert.Contains(t, problemsAfterPass(s), c.text)
				assert.Equal(t, api.BackupFailed, s.Status()["vm1"].State)
				s.After(oneDay)
				s.Restore(api.BackupRestoreArgs{Name: "healed"})
			})
		})
	}
}

func TestVanishedHistoryIsReportedUntilTheSecondBackup(t *testing.T) {
	suite.Ordinary(t)
	withNightly(t, api.BackupPolicySetArgs{Last: new(5)}, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindBackupDelete, api.BackupDeleteArgs{Guest: "vm1", Dir: s.Dir, Backup: latestBackup(s).ID})
		s.After(oneDay)
		require.Equal(t, api.BackupOK, s.Status()["vm1"].State, "a deletion is no loss")

		require.NoError(t, os.Rename(s.Dir, s.Dir+".away"))
		require.NotEmpty(t, s.Submit("kvm-a", api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1"}).Error)
		require.NoError(t, os.Rename(s.Dir+".away", s.Dir))
		require.Equal(t, api.BackupOK, s.Status()["vm1"].State, "nor is an outage")

		removeFiles(t, s.Dir+"/vm1")
		s.After(oneDay)
		s.Must(api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1"})
		assert.Contains(t, problemsAfterPass(s), "have vanished")
		s.After(oneDay)
		assert.Equal(t, api.BackupOK, s.Status()["vm1"].State)
	})
}

func TestMissedChangesAreRepairedInEveryChain(t *testing.T) {
	suite.Ordinary(t)
	withNightly(t, api.BackupPolicySetArgs{}, func(t *testing.T, s *rig.BackupSim) {
		backUpTo := func(dir string, compare bool) (b api.Backup) {
			s.After(time.Minute)
			c := s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: dir, Compare: compare})
			require.NoError(t, json.Unmarshal(c.Answer, &b))
			return b
		}
		compared, manual := t.TempDir(), t.TempDir()
		others := []api.Backup{backUpTo(compared, false), backUpTo(manual, false)}
		writeUnrecorded(s)
		for _, b := range others {
			rig.QEMUTool(t, "qemu-img", "bitmap", "--clear", s.Data("vg_san/vm1"), "virtlvm-"+b.ID+"-vda")
		}

		backUpTo(compared, true)
		assert.Contains(t, s.Status()["vm1"].Problem, "may lack the changes")
		s.After(time.Minute)
		rig.QEMUTool(t, "qemu-img", "compare", s.Data("vg_san/vm1"), latestBackup(s).Disks[0].File)
		rig.QEMUTool(t, "qemu-img", "compare", s.Data("vg_san/vm1"), backUpTo(manual, false).Disks[0].File)
		assert.False(t, backUpTo(manual, false).Disks[0].Compared)
		assert.Len(t, s.Backups("vm1"), 3)
	})
}

func TestCopiesThatWerePromisedToStayOutliveTheNextPolicy(t *testing.T) {
	suite.Ordinary(t)
	remote := t.TempDir()
	withNightly(t, api.BackupPolicySetArgs{CopyTo: &remote, ChainDays: new(1), Last: new(9)}, func(t *testing.T, s *rig.BackupSim) {
		before, err := filepath.Glob(remote + "/*/*/*/*.manifest.json")
		require.NoError(t, err)
		require.Len(t, before, 2)
		assert.Contains(t, s.SetPolicy(api.BackupPolicySetArgs{CopyTo: new(""), Schedule: api.Never}), "no longer expire")
		s.After(time.Hour)
		s.SetPolicy(api.BackupPolicySetArgs{Name: "next", Dir: t.TempDir(), CopyTo: &remote, ChainDays: new(1), Last: new(1)})
		s.After(2 * oneDay)
		s.After(2 * oneDay)
		after, err := filepath.Glob(remote + "/*/*/*/*.manifest.json")
		require.NoError(t, err)
		assert.Subset(t, after, before)
		assert.Len(t, after, 3)

		removeFiles(t, strings.Replace(after[2], "manifest.json", "*.sums", 1))
		restore := api.BackupRestoreArgs{Guest: "vm1", Backup: s.Now().Format(time.DateOnly), Name: "new"}
		restore.Remote = remote
		require.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, restore).Error, "damaged")
		backupfixture.Flip(t, strings.Replace(after[2], "manifest.json", "xml", 1))
		restore.AllowDamaged = true
		restore.Name = ""
		restore.Disk = "vda"
		assert.Contains(t, s.Must(api.KindBackupRestore, restore).Outcome, "is not verified")
	})
}
