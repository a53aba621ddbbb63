package backup

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// damageManifest makes the manifest of a backup unreadable, and returns its path.
func damageManifest(t *testing.T, b api.Backup) string {
	t.Helper()
	path := filepath.Join(filepath.Dir(b.Disks[0].File), backupdir.ManifestName(b.ID))
	require.NoError(t, os.WriteFile(path, []byte("{"), 0o600))
	return path
}

func TestRestoreTakesNoEarlierGuestForAnUnreadableOne(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		earlier := takeBackup(s)
		require.NoError(t, s.A.Virt.UndefineStopped(ctx, "vm1"))
		cluster.Define(t, s.A, "vm1", 2, rawDisk(s, "next"))
		damaged := damageManifest(t, takeBackup(s))

		restore := api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, Name: "copy"}
		require.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, restore).Error, damaged)
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1", Dir: s.Dir}).Error, damaged)

		require.NoError(t, s.A.Virt.UndefineStopped(ctx, "vm1"))
		require.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, restore).Error, damaged)

		restore.Backup = earlier.ID
		s.Must(api.KindBackupRestore, restore)
	})
}

func TestClusterRestoreFailsForAnUnreadableNamesake(t *testing.T) {
	suite.Ordinary(t)
	for _, guests := range [][]string{nil, {"vm1"}} {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			s.AddGuest(1)
			takeBackup(s)
			loseGuests(s, "vm1")
			time.Sleep(time.Minute)
			cluster.Define(t, s.A, "vm1", 2, rawDisk(s, "next"))
			damageManifest(t, takeBackup(s))
			loseGuests(s, "vm1")

			got, restore := accounts(s, api.ClusterRestoreArgs{From: s.Dir, Guests: guests})
			assert.Equal(t, api.AccountMissing, got[cluster.UUID(2)], guests)
			assert.Contains(t, restore.Error, "manifest", guests)
		})
	}
}

func TestUnreadableDirectoryMayBeThatOfARenamedGuest(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		damaged := damageManifest(t, takeBackup(s))
		s.Must(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "web"})

		list := api.BackupListArgs{Guest: "web", Dir: s.Dir}
		assert.Contains(t, s.Must(api.KindBackupList, list).Outcome, damaged)

		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "web", Dir: s.Dir})
		assert.Empty(t, s.Must(api.KindBackupList, list).Warnings)
	})
}

func TestBackupTestNamesADirectoryThatItCannotSearch(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		takeBackup(s)
		unmounted := t.TempDir()
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: unmounted})
		require.NoError(t, os.RemoveAll(unmounted))

		tested := s.Submit("kvm-a", api.KindBackupTest, api.BackupTestArgs{Guest: "vm1"})
		assert.Contains(t, tested.Outcome+tested.Error, "cannot search "+unmounted)
	})
}
