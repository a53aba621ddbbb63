package guest

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// Release 0.6.0 gives a changed seed a new instance ID, with which the guest repeats its first boot.
func TestPreviousReleaseWritesNoNewKey(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.Must(api.KindGuestCreate, api.GuestCreateArgs{Name: "web", PXE: true, VG: "vg_san", Size: 1 << 20, SSHKeys: []string{rig.SSHKey}})
		seed, err := os.ReadFile(s.Data("vg_san/web-vdb"))
		require.NoError(t, err)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "web", On: "kvm-b"})
		require.NoError(t, os.WriteFile(s.Data("vg_san/web-vdb"), seed, 0o600)) // the simulated guest writes to each of its disks
		newKey := api.GuestSetArgs{Guest: "web", SeedChange: api.SeedChange{SSHKeys: &[]string{rig.SSHKey + "2"}}}

		s.B.Release.Set(cluster.PreviousRelease)
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestSet, newKey).Error,
			"kvm-b has an earlier release, with which the guest would repeat its whole user-data; upgrade virtlvm there")
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "web", CPUs: 2})

		s.B.Release.Set("")
		s.Must(api.KindGuestSet, newKey)
	})
}
