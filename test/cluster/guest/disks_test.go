package guest

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/seed"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// diskIdentity returns the identity of a volume, which must be the only current one of its disk.
func diskIdentity(r *rig.Rig, volume string) model.Disk {
	r.T.Helper()
	all, err := r.A.Engine().ManagedVolumes(ctx)
	require.NoError(r.T, err)
	disks := model.DisksOf(all)
	d := disks.Of(r.LookUp(volume))
	require.Equal(r.T, []string{volume}, model.Names(disks.Current(d.ID)))
	return d
}

// addDisk creates a volume, and attaches it to vm1.
func addDisk(s *rig.BackupSim, volume, owner string) model.Disk {
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: volume, Size: 1 << 20, Thin: true, Owner: owner})
	s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: volume})
	return diskIdentity(s.Rig, volume)
}

func TestDiskKeepsItsIdentity(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		want := []model.Disk{diskIdentity(s.Rig, "vg_san/vm1"), addDisk(s, "vg_san/data", cluster.UUID(1))}
		after := func(kind string, args any) {
			s.Must(kind, args)
			for i, layers := range s.Declared(s.A) {
				assert.Equal(t, want[i], diskIdentity(s.Rig, layers[0]), kind)
			}
		}
		restore := api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir}
		after(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
		s.ChangeLV("--deltag", want[0].Tag(), s.Declared(s.A)[0][0]) // as release 0.3.0 has left it
		after(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})
		after(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"})
		after(api.KindBackupRestore, restore)
		after(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
		after(api.KindBackupRestore, restore)
		after(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
		s.Must(api.KindGuestDelete, rig.DeleteVM1)
		after(api.KindBackupRestore, restore)

		s.Must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "clone", ToVG: "vg_two"})
		for _, volume := range []string{"vg_two/clone-vdb", s.Restore(api.BackupRestoreArgs{Name: "copy"}).Disks[1].To} {
			assert.NotEqual(t, want[1].ID, diskIdentity(s.Rig, volume).ID)
			assert.True(t, diskIdentity(s.Rig, volume).Foreign(cluster.UUID(1)))
		}
	})
}

func TestRestoreSparesADiskThatHasTakenATarget(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		first := addDisk(s, "vg_san/first", model.DiskIndependent)
		require.Empty(t, s.BackUp().Error)
		s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"})
		second := addDisk(s, "vg_san/second", model.DiskIndependent)
		restored := s.Restore(api.BackupRestoreArgs{}).Disks[1].To
		assert.Equal(t, first, diskIdentity(s.Rig, "vg_san/first"))
		assert.Equal(t, second, diskIdentity(s.Rig, "vg_san/second"))
		assert.Empty(t, diskIdentity(s.Rig, restored).Owner)
	})
}

func TestGuestDeleteFollowsOwners(t *testing.T) {
	suite.Ordinary(t)
	for selects, kept := range map[bool]string{false: "vg_san/detached", true: "vg_san/plain"} {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			before := s.VolumeNames()
			s.AddGuest(1)
			ids := []string{
				diskIdentity(s.Rig, "vg_san/vm1").ID, addDisk(s, "vg_san/detached", cluster.UUID(1)).ID,
				addDisk(s, "vg_san/independent", "").ID, addDisk(s, "vg_san/lent", cluster.UUID(2)).ID,
			}
			addDisk(s, "vg_san/plain", "")
			s.Must(api.KindVolumeAssign, api.AssignArgs{Volume: "vg_san/independent", Independent: true})
			s.Must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_san/detached"})
			args := rig.DeleteVM1
			if selects {
				args.Disks = ids
			}
			s.Must(api.KindGuestDelete, args)
			assert.ElementsMatch(t, slices.Concat(before, []string{kept, "vg_san/independent", "vg_san/lent"}), s.VolumeNames())
			assert.Equal(t, model.DiskIndependent, diskIdentity(s.Rig, kept).Owner)
		})
	}
}

func TestGuestSetChangesOnePartOfTheSeed(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		read := func() seed.Content {
			c, err := seed.Parse(s.Content("vg_san/web-vdb")[:seed.Size])
			require.NoError(t, err)
			return c
		}
		s.Must(api.KindGuestCreate, api.GuestCreateArgs{Name: "web", PXE: true, VG: "vg_san", Size: 1 << 20, SSHKeys: []string{rig.SSHKey}})
		before := read()
		change := api.GuestSetArgs{Guest: "web", SeedChange: api.SeedChange{UserData: new("#!/bin/s3cret")}}
		c := s.Submit("kvm-b", api.KindGuestSet, change)
		require.Empty(t, c.Error)
		assert.Contains(t, c.Outcome, "SSH host keys")
		after := read()
		assert.Equal(t, "#!/bin/s3cret", after.UserData)
		assert.Equal(t, before.SSHKeys, after.SSHKeys)
		assert.NotEqual(t, before.UUID, after.UUID)

		assert.Contains(t, s.Must(api.KindGuestSet, change).Outcome, "nothing changed")
		change.UserData = new("no header")
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestSet, change).Error, "invalid user-data")
		assert.Equal(t, after, read())
	})
}
