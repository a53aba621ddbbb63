package guest

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// listed returns a guest as the list of the cluster has it.
func listed(s *rig.BackupSim, name string) (registered bool, tags []string) {
	s.T.Helper()
	all, err := s.A.Node().ClusterGuests(ctx)
	require.NoError(s.T, err)
	for _, g := range all.Guests {
		if g.Name == name {
			return g.Registered, g.Tags
		}
	}
	require.Fail(s.T, "no such guest", name)
	return false, nil
}

func TestCopiesAreRegisteredAndInheritNothingThatStartsThem(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", AddTags: []string{"db"}})
		s.Must(api.KindHAEnable, api.HAArgs{Guest: "vm1", Apart: new("pair")})
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})

		for name, c := range map[string]api.Command{
			"clone": s.Must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "clone"}),
			"copy":  s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, Name: "copy"}),
		} {
			var result api.CloneResult
			require.NoError(t, json.Unmarshal(c.Answer, &result))
			assert.True(t, result.Registered, name)
			assert.Equal(t, []string{"tag db", "automatic restart", "placement rules"}, result.NotInherited)
			assert.Contains(t, c.Outcome, "not inherited from the original: tag db, automatic restart, placement rules")
			assert.Contains(t, s.DefinitionOf(s.B, name), result.UUID)
			registered, tags := listed(s, name)
			assert.True(t, registered, name)
			assert.Empty(t, tags, name)
		}

		s.Fail("kvm-a")
		assert.Empty(t, s.Submit("kvm-b", api.KindGuestStart, api.StartArgs{Guest: "clone"}).Error)
	})
}

func TestRestoreRegistersOnlyAGuestThatNoHostHas(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", AddTags: []string{"db"}})
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})
		assert.False(t, s.Restore(api.BackupRestoreArgs{}).Registered, "virsh has defined it")

		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
		for _, args := range []api.BackupRestoreArgs{{Name: "successor"}, {}} {
			result := s.Restore(args)
			assert.True(t, result.Registered)
			_, tags := listed(s, result.Guest)
			assert.Equal(t, []string{"db"}, tags, "it replaces a lost guest")
			s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: result.Guest})
		}
	})
}

func TestCloneWithoutARecordStays(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		_, err := s.Cluster.SAN.AddFault(san.Fault{Kind: san.FaultExit, Tool: "lvcreate", Match: "--addtag " + model.TagShared})
		require.NoError(t, err)

		c := s.Must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "clone"})
		assert.Contains(t, fmt.Sprint(c.Warnings), "guest clone is defined only on kvm-a; it is not registered, because its record")
		registered, _ := listed(s, "clone")
		assert.False(t, registered)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "clone"})
	})
}

func TestDrainNamesTheGuestsThatOnlyItsHostDefines(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for n := 1; n <= 4; n++ {
			s.AddGuest(n)
		}
		s.StartOn(s.A) // vm1 migrates, and its destination defines it
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm2"})
		cluster.Define(t, s.B, "vm3", 3, cluster.Disk{Path: "vm3", Format: "qcow2"})
		cluster.Define(t, s.A, "diskless", 5)

		drain := api.DrainArgs{Host: "kvm-a"}
		warnings := s.Must(api.KindHostDrain, drain).Warnings
		require.Len(t, warnings, 2)
		assert.Contains(t, warnings[0].Message, "removed: vm4; to define one on all hosts, run 'virtlvm guest register vm4'")
		assert.Contains(t, warnings[1].Message, "removed: diskless; they cannot be registered, so run 'virtlvm guest move diskless --to-host")

		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm4"})
		s.Must(api.KindGuestMove, api.GuestMoveArgs{Guest: "diskless", ToHost: "kvm-b"})
		assert.Empty(t, s.Must(api.KindHostDrain, drain).Warnings)
	})
}

// gainOf returns what 'vg space' on kvm-a says about a volume.
func gainOf(r *rig.Rig, volume string) string {
	all, err := r.A.Node().Overview().Space(ctx)
	require.NoError(r.T, err)
	for _, space := range all {
		for _, gain := range space.Gains {
			if gain.Volume == volume {
				return gain.What
			}
		}
	}
	return ""
}

func TestRemovalNamesTheGuestsThatItLoses(t *testing.T) {
	suite.Ordinary(t)
	r := reportedDiskOfDownHost(t)
	r.AddVolume("vg_san", "unrelated", rig.Size)
	r.AddVolume("vg_san", "orphan", rig.Size)
	out, err := r.A.Run("lvchange", "--addtag", model.NewDisk(cluster.UUID(3), "orphan").Tag(), "vg_san/orphan")
	require.NoError(t, err, out)
	r.Rejects(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/data"}, "is used by guest other on kvm-b, which is down")

	assert.Contains(t, r.Completes(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-b"}),
		"guest other is lost with kvm-b, which alone defines it, but its volumes stay: vg_san/data;")
	assert.Equal(t, "disk of guest other, which only the removed host kvm-b defined", gainOf(r, "vg_san/data"))
	assert.Equal(t, "disk of guest "+cluster.UUID(3)+", which no host defines", gainOf(r, "vg_san/orphan"))
	assert.Equal(t, "unattached volume", gainOf(r, "vg_san/unrelated"))

	r.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/data"})
	r.Completes(api.KindGuestCreate, api.GuestCreateArgs{Name: "other", Image: "vg_san/data", VG: "vg_san", Memory: 48 << 20})
}

func TestRemovalSaysWhenItCannotNameGuests(t *testing.T) {
	suite.Ordinary(t)
	r := diskOfDownHost(t)
	assert.Contains(t, r.Completes(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-b"}), "kvm-b has never reported its guests to kvm-a")
}

func TestAttachAndDetachLast(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		s.AddVolume("vg_two", "data", rig.Size)
		s.StartOn(s.B)

		c := s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Target: "vdc"})
		assert.Contains(t, c.Outcome, "both live and in its definition")
		assert.Contains(t, s.DefinitionOf(s.A, "vm1"), "vg_two/data")

		c = s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdc"})
		assert.Contains(t, c.Outcome, "both live and in its definition")
		assert.NotContains(t, s.DefinitionOf(s.A, "vm1"), "vg_two/data")
	})
}

func TestAttachToATransientGuest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_two", "data", rig.Size)
	require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
	rig.Undefine(t, r.A)

	attach := api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", Persistent: true}
	r.Rejects(api.KindGuestAttach, attach, "specify --live")
	attach.Persistent = false
	assert.Contains(t, r.Completes(api.KindGuestAttach, attach), "repeat the command with --config --host kvm-b")
	attach.Config = true
	r.SucceedsOn(r.B, api.KindGuestAttach, attach)

	rig.Undefine(t, r.B)
	want := api.DiskResult{Guest: "vm1", Volume: "vg_two/data", Target: "vdb", Live: true}
	assert.Equal(t, want, rig.ResultOf[api.DiskResult](r, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"}))
}

func TestDiskOfAnotherGuestNeedsAChoice(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.AddGuest(2)
		refusal := func(a api.AttachArgs) string { return s.Submit("kvm-a", api.KindGuestAttach, a).Error }
		for _, readOnly := range []bool{false, true} {
			assert.Contains(t, refusal(api.AttachArgs{Guest: "vm1", Volume: "vg_san/vm2", ReadOnly: readOnly}),
				"is a disk of guest vm2, which is defined on kvm-a; first run 'virtlvm guest detach vm2 vda', or specify --allow-in-use")
		}
		assert.Contains(t, refusal(api.AttachArgs{Guest: "vm1", Volume: "vg_san/vm1", AllowInUse: true}), "already uses")
		c := s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/vm2", AllowInUse: true})
		assert.Contains(t, fmt.Sprint(c.Warnings), "only one of that guest and vm1 can run at a time")

		s.AddVolume("vg_two", "data", rig.Size)
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_two/data", ReadOnly: true})
		assert.Contains(t, refusal(api.AttachArgs{Guest: "vm2", Volume: "vg_two/data"}), "--allow-in-use")
		assert.Empty(t, s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm2", Volume: "vg_two/data", ReadOnly: true}).Warnings)
	})
}

func TestDiskOfAnotherGuestIsNoInstallationMedium(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		create := api.GuestCreateArgs{Name: "web", CDROM: "vg_san/vm1", VG: "vg_san"}
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestCreate, create).Error, "virtlvm guest detach vm1 vda")

		s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda"})
		plan, err := s.Plan("kvm-a", api.KindGuestCreate, create)
		require.NoError(t, err)
		assert.Contains(t, plan.Changes, api.PlannedChange{Object: "guest web", Property: "CD medium", To: "vg_san/vm1"})
	})
}
