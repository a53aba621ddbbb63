package backup

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/chain"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestGuestRunsFromALongChain(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		const backups, blocks = chain.PortableDepth + 3, 8
		s.AddGuest(1)
		s.StartOn(s.A)
		var want [blocks]byte
		write := func(block int, value byte) {
			s.Write("kvm-a", "vm1", "vda", int64(block)*rig.ClusterBytes, value)
			want[block] = value
		}
		for i := range backups {
			write(i%blocks, byte(i+1))
			if i == backups-1 { // zeros must hide the data of the images that stay below the overlay
				write(0, 0)
			}
			require.Empty(t, s.BackUp().Error)
		}
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		latest := s.Backups("vm1")[backups-1].ID

		s.Boots = func(_ context.Context, definition string) bool {
			assert.Equal(t, chain.PortableDepth-1, strings.Count(definition, ".vda.qcow2"))
			return true
		}
		s.Must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1", Dir: s.Dir})

		s.ShowToGuests(s.Dir)
		volume := s.Restore(api.BackupRestoreArgs{Start: true}).Disks[0].To
		assert.Contains(t, s.Tags(volume), model.TagRestoringBackup+latest)
		assert.Equal(t, chain.PortableDepth-1, strings.Count(s.DefinitionOf(s.A, "vm1"), ".vda.qcow2"))
		time.Sleep(time.Minute)
		require.NotContains(t, strings.Join(s.Tags(volume), ","), model.TagRestoring, s.A.Engine().Reporter.Health.Problems())
		content := s.FlatContent(volume)
		for block, value := range want {
			assert.Equal(t, value, content[block*rig.ClusterBytes], "block %d", block)
		}
		assert.NotZero(t, s.Backups("vm1")[backups-1].Verified, "the restored backup is verified, not only its base")
	})
}
