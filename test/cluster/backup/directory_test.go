package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestChangesFindTheDirectoryOfThePolicy(t *testing.T) {
	suite.Ordinary(t)
	withNightly(t, api.BackupPolicySetArgs{}, func(t *testing.T, s *rig.BackupSim) {
		s.After(time.Hour)
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1"})
		all := s.Backups("vm1")
		require.Len(t, all, 3)
		s.Must(api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Keep: 2})
		require.Len(t, s.Backups("vm1"), 2)

		other := t.TempDir()
		s.After(time.Minute)
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: other})
		refusal := s.Submit("kvm-a", api.KindBackupPrune, api.BackupPruneArgs{Guest: "vm1", Keep: 1}).Error
		assert.Contains(t, refusal, s.Dir)
		assert.Contains(t, refusal, other)
		require.Len(t, s.Backups("vm1"), 2)

		s.Must(api.KindBackupDelete, api.BackupDeleteArgs{Guest: "vm1", Backup: all[1].ID})
		require.Len(t, s.Backups("vm1"), 1, "an ID selects its directory")
		s.After(time.Minute)
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1"})
		assert.Len(t, s.Backups("vm1"), 2, "the policy outranks a manual backup")

		s.SetPolicy(api.BackupPolicySetArgs{Name: "second", Dir: other})
		refusal = s.Submit("kvm-a", api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1"}).Error
		assert.Contains(t, refusal, s.Dir)
		assert.Contains(t, refusal, other)
	})
}

func TestBackupFindsTheDirectoryOfManualOnes(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for n := 1; n <= 3; n++ {
			s.AddGuest(n)
		}
		backUp := func(guest, dir string) string {
			s.After(time.Minute)
			return s.Submit("kvm-a", api.KindBackupCreate, api.BackupCreateArgs{Guest: guest, Dir: dir}).Error
		}
		assert.Contains(t, backUp("vm1", ""), "specify the directory")

		require.Empty(t, backUp("vm1", s.Dir))
		require.Empty(t, backUp("vm2", ""))
		assert.Len(t, s.Backups("vm2"), 1, "only one directory is known")

		other := t.TempDir()
		require.Empty(t, backUp("vm1", other))
		require.Empty(t, backUp("vm2", ""))
		assert.Len(t, s.Backups("vm2"), 2, "only one directory has its backups")
		for _, guest := range []string{"vm1", "vm3"} {
			refusal := backUp(guest, "")
			assert.Contains(t, refusal, s.Dir)
			assert.Contains(t, refusal, other)
		}
	})
}
