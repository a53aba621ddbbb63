package guest

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestDiskInAnotherHostsDefinitionCanBeDeleted(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.AddVolume("vg_two", "data", rig.Size)
		cluster.Define(t, s.B, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"}, cluster.Disk{Path: "/dev/vg_two/data"})
		s.StartOn(s.A)
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})

		refused := s.Submit("kvm-a", api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_two/data", Persistent: true})
		assert.Contains(t, refused.Error, "'virtlvm guest resolve vm1 --keep kvm-a'")
		s.Must(api.KindGuestResolve, api.ResolveEditArgs{Guest: "vm1", Keep: "kvm-a"})
		s.Must(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/data"})
	})
}

func TestDetachWarnsOnlyOfADiskThatIsBackedUp(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.AddVolume("vg_two", "data", rig.Size)
		s.SetPolicy(api.BackupPolicySetArgs{Guests: []string{"vm1"}})
		for readOnly, warnings := range map[bool]int{false: 1, true: 0} {
			s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdc", Persistent: true, ReadOnly: readOnly})
			c := s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdc", Persistent: true})
			assert.Len(t, c.Warnings, warnings, "read-only: %v", readOnly)
		}
	})
}
