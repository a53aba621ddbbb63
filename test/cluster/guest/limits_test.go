package guest

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func limitsOf(iops int64, weight int) api.LimitChange {
	return api.LimitChange{DiskLimit: &api.DiskLimit{IOPS: iops}, CPUWeight: &weight}
}

func TestLimitsApplyAtOnceAndLast(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Network: "default"})
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		require.Empty(t, s.BackUp().Error)
		s.Must(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "one"})

		set := api.GuestSetArgs{Guest: "vm1", Network: "limit=10M", LimitChange: limitsOf(200, 50)}
		assert.NotContains(t, s.Must(api.KindGuestSet, set).Outcome, "pending")
		check := func(what, doc string) {
			settings, err := domainedit.Settings([]byte(doc))
			require.NoError(t, err)
			assert.Equal(t, api.DiskLimit{IOPS: 200}, settings.DiskLimit, what)
			assert.Equal(t, 50, settings.CPUWeight, what)
			assert.EqualValues(t, 10<<20, settings.Interfaces[0].Limit, what)
			assert.Empty(t, settings.OtherLimits, what)
		}

		s.Must(api.KindGuestAddDisk, api.AddDiskArgs{Guest: "vm1", Size: oneMiB})
		live, err := s.A.Virt.Migratable("vm1", false)
		require.NoError(t, err)
		check("the running guest", string(live))
		assert.Equal(t, 2, strings.Count(s.DefinitionOf(s.B, "vm1"), "<iotune>"))

		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1"})
		s.Must(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
		check("after a revert", s.DefinitionOf(s.B, "vm1"))
		s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
		s.Restore(api.BackupRestoreArgs{})
		check("after a restore", s.DefinitionOf(s.B, "vm1"))
		s.Must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "copy"})
		check("a clone", s.DefinitionOf(s.A, "copy"))
	})
}

func TestImpossibleLimitsChangeNothing(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		giveFile(t, s.B, "/sys/fs/cgroup", "cgroup.controllers", "memory pids\n")
		giveFile(t, s.B, "/boot", "config-6.1", "\nCONFIG_NET_SCH_HTB=m\n")
		giveFile(t, s.B, "/proc/sys/kernel", "osrelease", "6.1\n")
		before := s.DefinitionOf(s.A, "vm1")
		for want, args := range map[string]api.GuestSetArgs{
			"to 1000000000000000iops": {LimitChange: limitsOf(api.MaxDiskLimit+1, 0)},
			"from 2 to 10000":         {LimitChange: limitsOf(1, 10_001)},
			"to 511G":                 {Network: "default,limit=1T"},
			"kvm-b could not start a guest with a CPU weight": {LimitChange: limitsOf(1, 50)},
			"the kernel lacks CONFIG_NET_SCH_SFQ":             {Network: "default,limit=1M"},
		} {
			args.Guest = "vm1"
			assert.Contains(t, s.Submit("kvm-a", api.KindGuestSet, args).Error, want)
		}
		assert.Equal(t, before, s.DefinitionOf(s.A, "vm1"))
	})
}

func giveFile(t *testing.T, h *cluster.Host, dir, name, content string) {
	require.NoError(t, os.MkdirAll(h.Dir+dir, 0o755))
	rig.WriteFiles(t, h.Dir+dir, map[string]string{name: content})
}
