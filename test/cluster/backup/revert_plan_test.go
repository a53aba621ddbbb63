package backup

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestRevertPlanOfARunningGuestKeepsExcludedDisks(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1, rawDisk(s, "data"))
		cluster.Define(t, s.B, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"}, cluster.Disk{Path: "data"})
		s.Exclude()
		s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		require.NoError(t, s.A.Virt.Start(ctx, "vm1"))

		plan, err := s.Plan("kvm-a", api.KindSnapshotRollback, api.RollbackArgs{Guest: "vm1", Name: "one", Force: true})
		require.NoError(t, err)
		assert.NotEmpty(t, plan.Changes)
		assert.NotContains(t, fmt.Sprint(plan.Changes, plan.Losses), "vdb")
	})
}
