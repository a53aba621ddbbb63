package backup

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	backupremote "virtlvm/internal/command/backup/remote"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// withCopiedGuest runs a test after a policy has uploaded vm1 to a directory.
func withCopiedGuest(t *testing.T, test func(t *testing.T, s *rig.BackupSim, remote string)) {
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		remote := t.TempDir() + "/far"
		s.AddGuest(1)
		s.SetPolicy(api.BackupPolicySetArgs{CopyTo: &remote, Last: new(2), Verify: api.Never})
		s.After(oneDay)
		require.Equal(t, api.CopyOK, s.Status()["vm1"].Copy.State)
		test(t, s, remote)
	})
}

// lastCopy returns the last file of vm1 in a remote that matches a pattern.
func lastCopy(t *testing.T, remote, pattern string) string {
	paths, err := filepath.Glob(remote + "/*/vm1.*/*/" + pattern)
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	return paths[len(paths)-1]
}

func TestOffsiteDamageIsReportedAndReplaced(t *testing.T) {
	suite.Ordinary(t)
	withCopiedGuest(t, func(t *testing.T, s *rig.BackupSim, remote string) {
		backupfixture.Flip(t, lastCopy(t, remote, "*.qcow2"))
		verify := api.BackupVerifyArgs{Guest: "vm1", Backup: s.Backups("vm1")[0].ID, FromRemote: api.FromRemote{Remote: remote}}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupVerify, verify).Error, "is damaged")
		assert.Equal(t, api.CopyFailed, s.Status()["vm1"].Copy.State)
		s.After(time.Minute)
		assert.Equal(t, api.CopyOK, s.Status()["vm1"].Copy.State)
		assert.Contains(t, healthProblems(s), "damaged or lost")
		s.Must(api.KindBackupVerify, verify)
		s.After(oneDay)
		assert.NotContains(t, healthProblems(s), "damaged")

		require.NoError(t, os.Remove(lastCopy(t, remote, "*.qcow2")))
		s.After(oneDay)
		assert.Contains(t, healthProblems(s), "damaged or lost")
	})
}

func TestOffsiteReplacementMustBeAccepted(t *testing.T) {
	suite.Ordinary(t)
	withCopiedGuest(t, func(t *testing.T, s *rig.BackupSim, remote string) {
		require.NoError(t, os.RemoveAll(remote))
		s.After(oneDay)
		assert.Contains(t, s.Status()["vm1"].Copy.Problem, "is not the remote that this cluster has used")
		assert.Regexp(t, "uploads on kvm-b may fail: .* is not the remote", s.SetPolicy(api.BackupPolicySetArgs{CopyTo: &remote}))
		assert.NoDirExists(t, remote)
		undo := api.BackupRemoteAcceptArgs{Remote: remote, Undo: true}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRemoteAccept, undo).Error, "policy nightly copies to")
		s.Must(api.KindBackupRemoteAccept, api.BackupRemoteAcceptArgs{Remote: remote})
		s.After(0)
		assert.Equal(t, api.CopyOK, s.Status()["vm1"].Copy.State)
	})
}

func TestOffsiteRemoteIsNotForgottenOnceAPolicyUsesIt(t *testing.T) {
	suite.Ordinary(t)
	withCopiedGuest(t, func(t *testing.T, s *rig.BackupSim, remote string) {
		s.SetPolicy(api.BackupPolicySetArgs{CopyTo: new("")})
		undo := s.MustAsk(s.B, api.KindBackupRemoteAccept, api.BackupRemoteAcceptArgs{Remote: remote, Undo: true})
		s.SetPolicy(api.BackupPolicySetArgs{CopyTo: &remote})

		assert.Contains(t, undo.End().Reason, "policy nightly copies to")
		stored, err := s.A.Node().Deps().Policies().Read(ctx)
		require.NoError(t, err)
		assert.Contains(t, stored.Remotes, remote)
	})
}

func TestOffsiteConfigurationIsTried(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		config := "[far]\ntype = crypt\nremote = " + t.TempDir() + "\npassword = cGFzc3dvcmQgb2YgdGhlIHRlc3Rz"
		warnings := func(config string) []string {
			_, err := s.A.Node().Alarms.SetRemotes(ctx, api.BackupRemotesRequest{Config: config})
			require.NoError(t, err)
			return backupremote.CheckConfig(ctx, s.A.Node().Deps())
		}
		assert.Empty(t, warnings(config))
		s.Must(api.KindBackupRemoteAccept, api.BackupRemoteAcceptArgs{Remote: "far:"})
		assert.Regexp(t, "cannot read the copies in far:", warnings(config+"AAAA"))
		assert.Empty(t, warnings(config))
		assert.Regexp(t, "refreshes the token of disk", warnings("[disk]\ntype = local\ntoken = first"))
	})
}

func TestOffsiteDamageThatARestoreFindsIsReplaced(t *testing.T) {
	suite.Ordinary(t)
	withCopiedGuest(t, func(t *testing.T, s *rig.BackupSim, remote string) {
		backupfixture.Flip(t, lastCopy(t, remote, "*.sums"))
		restore := api.BackupRestoreArgs{Guest: "vm1", Name: "copy", FromRemote: api.FromRemote{Remote: remote}}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, restore).Error, "is damaged")
		assert.Equal(t, api.CopyFailed, s.Status()["vm1"].Copy.State)
		s.After(time.Minute)
		assert.Equal(t, api.CopyOK, s.Status()["vm1"].Copy.State)
		assert.Contains(t, healthProblems(s), "damaged or lost")
		s.Must(api.KindBackupRestore, restore)
	})
}

func TestOffsiteAbsenceIsNoLoss(t *testing.T) {
	suite.Ordinary(t)
	withCopiedGuest(t, func(t *testing.T, s *rig.BackupSim, remote string) {
		require.NoError(t, os.Rename(remote, remote+".unmounted"))
		verify := api.BackupVerifyArgs{FromRemote: api.FromRemote{Remote: remote}}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupVerify, verify).Error, "check its mount")
		assert.Equal(t, api.CopyFailed, s.Status()["vm1"].Copy.State)
		require.NoError(t, os.Rename(remote+".unmounted", remote))
		s.After(time.Minute)
		assert.Equal(t, api.CopyOK, s.Status()["vm1"].Copy.State)
		assert.NotContains(t, healthProblems(s), "damaged or lost")
	})
}

func TestOffsiteDamageThatRefusesARestoreIsReplaced(t *testing.T) {
	suite.Ordinary(t)
	withCopiedGuest(t, func(t *testing.T, s *rig.BackupSim, remote string) {
		image := lastCopy(t, remote, "*.qcow2")
		content, err := os.ReadFile(image)
		require.NoError(t, err)
		clear(content[:4])
		require.NoError(t, os.WriteFile(image, content, 0o600))
		restore := api.BackupRestoreArgs{Guest: "vm1", Name: "copy", FromRemote: api.FromRemote{Remote: remote}}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, restore).Error, "is damaged")
		assert.FileExists(t, image+".damaged")
		s.After(oneDay)
		assert.Contains(t, healthProblems(s), "damaged or lost")
		s.Must(api.KindBackupRestore, restore)
	})
}

func TestOffsiteAliasKeepsTheChainsOfItsPolicy(t *testing.T) {
	suite.Ordinary(t)
	withCopiedGuest(t, func(t *testing.T, s *rig.BackupSim, remote string) {
		_, err := s.A.Node().Alarms.SetRemotes(ctx, api.BackupRemotesRequest{Config: "[far]\ntype = alias\nremote = " + remote})
		require.NoError(t, err)
		dir := t.TempDir()
		s.SetPolicy(api.BackupPolicySetArgs{Name: "long", Dir: dir, CopyTo: new("far:"), Last: new(9), Verify: api.Never})
		for range 6 {
			s.After(oneDay)
		}
		manifests, err := filepath.Glob(dir + "/vm1/*.manifest.json")
		require.NoError(t, err)
		require.Greater(t, len(manifests), 4)
		for _, manifest := range manifests {
			lastCopy(t, remote, filepath.Base(manifest))
		}
	})
}
