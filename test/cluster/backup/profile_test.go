package backup

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestProfileStandsInForAHostThatHasFailed(t *testing.T) {
	suite.Ordinary(t)
	withNightly(t, api.BackupPolicySetArgs{}, func(t *testing.T, s *rig.BackupSim) {
		s.B.Node().Profiles.Pass(ctx)
		s.Fail("kvm-b")
		outcome := s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Disk: "vda"}).Outcome
		assert.Contains(t, outcome, latestBackup(s).ID)
		assert.Contains(t, outcome, "kvm-b cannot be asked, and may have a later backup")
	})
}
