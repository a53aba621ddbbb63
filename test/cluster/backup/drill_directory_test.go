package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// attributeBackups rewrites the manifests of a directory as those of a cluster with one other host.
func attributeBackups(t *testing.T, dir, host string) {
	suffix := backupdir.ManifestName("")
	paths, err := filepath.Glob(dir + "/*/*" + suffix)
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		m, err := backupdir.Decode(strings.TrimSuffix(filepath.Base(path), suffix), data)
		require.NoError(t, err)
		m.Cluster.Hosts = []string{host}
		data, err = m.Encode()
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, data, 0o600))
	}
}

func TestDrillDoesNotResumeIntoTheRealDirectory(t *testing.T) {
	suite.Ordinary(t)
	withNightly(t, api.BackupPolicySetArgs{}, func(t *testing.T, s *rig.BackupSim) {
		resume := api.BackupPolicySetArgs{Name: "nightly", Resume: true}
		restorePolicy := func() {
			s.Must(api.KindBackupPolicyDelete, rig.DeleteNightly)
			restoreCluster(s, api.ClusterRestoreArgs{From: s.Dir})
		}
		restorePolicy()
		s.Must(api.KindBackupPolicySet, resume) // the backups are this cluster's own

		attributeBackups(t, s.Dir, "kvm-x")
		restorePolicy()
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupPolicySet, resume).Error, "has the backups of other hosts (kvm-x)")
		resume.Dir = s.Dir
		s.Must(api.KindBackupPolicySet, resume)
	})
}
