package backup

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/config"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestClusterRestoreBringsBackTheSettings(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindClusterSet, api.ClusterSetArgs{Set: config.Values{"zero-on-delete": "vg_san", "keep-audit": "730d"}})
		guestInTwoVGs(s)
		loseVG(s, "vg_san")
		notice(s)

		s.Must(api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir, ToVG: "vg_two"})
		assert.Equal(t, config.Values{"zero-on-delete": "vg_san,vg_two", "keep-audit": "730d"}, s.B.Node().Settings.Own())

		s.Must(api.KindClusterSet, api.ClusterSetArgs{Set: config.Values{"keep-audit": "400d"}})
		s.Must(api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir})
		assert.Equal(t, "400d", s.B.Node().Settings.Own()["keep-audit"], "a value that is set stays")
	})
}
