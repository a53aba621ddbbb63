package cluster

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/seed"
	"virtlvm/test/cluster/suite"
)

// diskIdentity returns the identity of a volume, which must be the only current one of its disk.
func (r *rig) diskIdentity(volume string) model.Disk {
	r.t.Helper()
	all, err := r.a.Engine().ManagedVolumes(ctx)
	require.NoError(r.t, err)
	disks := model.DisksOf(all)
	d := disks.Of(r.lookUp(volume))
	require.Equal(r.t, []string{volume}, model.Names(disks.Current(d.ID)))
	return d
}

// addDisk creates a volume, and attaches it to vm1.
func (s *backupSim) addDisk(volume, owner string) model.Disk {
	s.must(api.KindVolumeCreate, api.CreateArgs{Volume: volume, Size: 1 << 20, Thin: true, Owner: owner})
	s.must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: volume})
	return s.diskIdentity(volume)
}

func TestDiskKeepsItsIdentity(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		want := []model.Disk{s.diskIdentity("vg_san/vm1"), s.addDisk("vg_san/data", UUID(1))}
		after := func(kind string, args any) {
			s.must(kind, args)
			for i, layers := range s.declared(s.a) {
				assert.Equal(t, want[i], s.diskIdentity(layers[0]), kind)
			}
		}
		restore := api.BackupRestoreArgs{Guest: "vm1", Dir: s.dir}
		after(api.KindSnapshotCreate, ofVM1("one"))
		s.changeLV("--deltag", want[0].Tag(), s.declared(s.a)[0][0]) // as release 0.3.0 has left it
		after(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.dir})
		after(api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two"})
		after(api.KindBackupRestore, restore)
		after(api.KindSnapshotRevert, ofVM1("one"))
		after(api.KindBackupRestore, restore)
		after(api.KindSnapshotDelete, ofVM1("one"))
		s.must(api.KindGuestDelete, deleteVM1)
		after(api.KindBackupRestore, restore)

		s.must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "clone", ToVG: "vg_two"})
		for _, volume := range []string{"vg_two/clone-vdb", s.restore(api.BackupRestoreArgs{Name: "copy"}).Disks[1].To} {
			assert.NotEqual(t, want[1].ID, s.diskIdentity(volume).ID)
			assert.True(t, s.diskIdentity(volume).Foreign(UUID(1)))
		}
	})
}

func TestRestoreSparesADiskThatHasTakenATarget(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		first := s.addDisk("vg_san/first", model.DiskIndependent)
		require.Empty(t, s.backUp().Error)
		s.must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb"})
		second := s.addDisk("vg_san/second", model.DiskIndependent)
		restored := s.restore(api.BackupRestoreArgs{}).Disks[1].To
		assert.Equal(t, first, s.diskIdentity("vg_san/first"))
		assert.Equal(t, second, s.diskIdentity("vg_san/second"))
		assert.Empty(t, s.diskIdentity(restored).Owner)
	})
}

func TestGuestDeleteFollowsOwners(t *testing.T) {
	suite.Ordinary(t)
	for selects, kept := range map[bool]string{false: "vg_san/detached", true: "vg_san/plain"} {
		withBackupSim(t, func(t *testing.T, s *backupSim) {
			before := s.volumeNames()
			s.addGuest(1)
			ids := []string{
				s.diskIdentity("vg_san/vm1").ID, s.addDisk("vg_san/detached", UUID(1)).ID,
				s.addDisk("vg_san/independent", "").ID, s.addDisk("vg_san/lent", UUID(2)).ID,
			}
			s.addDisk("vg_san/plain", "")
			s.must(api.KindVolumeAssign, api.AssignArgs{Volume: "vg_san/independent", Independent: true})
			s.must(api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vg_san/detached"})
			args := deleteVM1
			if selects {
				args.Disks = ids
			}
			s.must(api.KindGuestDelete, args)
			assert.ElementsMatch(t, slices.Concat(before, []string{kept, "vg_san/independent", "vg_san/lent"}), s.volumeNames())
			assert.Empty(t, s.diskIdentity(kept).Owner)
		})
	}
}

func TestGuestSetChangesOnePartOfTheSeed(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		read := func() seed.Content {
			c, err := seed.Parse(s.content("vg_san/web-vdb")[:seed.Size])
			require.NoError(t, err)
			return c
		}
		s.must(api.KindGuestCreate, api.GuestCreateArgs{Name: "web", PXE: true, VG: "vg_san", Size: 1 << 20, SSHKeys: []string{testKey}})
		before := read()
		change := api.GuestSetArgs{Guest: "web", SeedChange: api.SeedChange{UserData: new("#!/bin/s3cret")}}
		c := s.Submit("kvm-b", api.KindGuestSet, change)
		require.Empty(t, c.Error)
		assert.Contains(t, c.Outcome, "SSH host keys")
		after := read()
		assert.Equal(t, "#!/bin/s3cret", after.UserData)
		assert.Equal(t, before.SSHKeys, after.SSHKeys)
		assert.NotEqual(t, before.UUID, after.UUID)

		assert.Contains(t, s.must(api.KindGuestSet, change).Outcome, "nothing changed")
		change.UserData = new("no header")
		assert.Contains(t, s.Submit("kvm-a", api.KindGuestSet, change).Error, "invalid user-data")
		assert.Equal(t, after, read())
	})
}
