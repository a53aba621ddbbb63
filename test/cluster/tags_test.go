package cluster

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/suite"
)

func (s *backupSim) tag(guest string, tags ...string) {
	s.t.Helper()
	s.must(api.KindGuestSet, api.GuestSetArgs{Guest: guest, AddTags: tags})
}

// listedTags returns the tags of all guests by name, as kvm-b lists them.
func (s *backupSim) listedTags() map[string][]string {
	s.t.Helper()
	all, err := s.b.Node().ClusterGuests(ctx)
	require.NoError(s.t, err)
	tags := map[string][]string{}
	for _, g := range all.Guests {
		tags[g.Name] = g.Tags
	}
	return tags
}

func TestTagsSurviveCloneRevertAndRestore(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		withBackupSim(t, func(t *testing.T, s *backupSim) {
			if s.addGuest(1); registered {
				s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
			}
			s.tag("vm1", "web", "env=test", "web")
			s.must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "clone"})
			s.newBackup()
			s.must(api.KindSnapshotCreate, ofVM1("one"))
			c := s.must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", AddTags: []string{"env=prod"}, RemoveTags: []string{"env=test"}})
			assert.Contains(t, c.Outcome, "tags: env=prod, web")
			before, now := []string{"env=test", "web"}, []string{"env=prod", "web"}

			s.must(api.KindSnapshotRevert, ofVM1("one"))
			assert.Equal(t, now, s.listedTags()["vm1"])
			s.must(api.KindSnapshotDelete, ofVM1("one"))
			s.restore(api.BackupRestoreArgs{})
			s.restore(api.BackupRestoreArgs{Name: "copy"})
			assert.Equal(t, map[string][]string{"vm1": now, "clone": before, "copy": before}, s.listedTags())

			s.must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", RemoveTags: now})
			assert.NotContains(t, s.definitionOf(s.a, "vm1"), "tags")
			s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
			s.restore(api.BackupRestoreArgs{})
			assert.Equal(t, before, s.listedTags()["vm1"])
		})
	}
}

func TestInvalidTagsChangeNothing(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		var many []string
		for i := range api.MaxTags + 1 {
			many = append(many, fmt.Sprint("t", i))
		}
		for want, a := range map[string]api.GuestSetArgs{
			`invalid tag "<b>"`:      {AddTags: []string{"good", "<b>"}},
			`invalid tag ""`:         {AddTags: []string{""}},
			"both added and removed": {AddTags: []string{"a"}, RemoveTags: []string{"a"}},
			"at most 64 tags":        {AddTags: many},
		} {
			a.Guest = "vm1"
			assert.Contains(t, s.Submit("kvm-b", api.KindGuestSet, a).Error, want)
		}
		assert.Empty(t, s.listedTags()["vm1"])
	})
}

func TestPolicySelectsByTag(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.addGuest(2)
		s.tag("vm1", "prod")
		assert.Contains(t, s.setPolicy(api.BackupPolicySetArgs{Tags: []string{"prod", "prdo"}}), "no guest has the tag prdo yet")
		s.after(oneDay)
		assert.Equal(t, api.BackupOK, s.status()["vm1"].State)
		assert.Equal(t, api.BackupNoPolicy, s.status()["vm2"].State)

		s.tag("vm2", "prod")
		c := s.must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", RemoveTags: []string{"prod"}})
		assert.Contains(t, c.Outcome, "no backup policy selects guest vm1 any more")
		s.setPolicy(api.BackupPolicySetArgs{Last: new(5)})
		s.after(oneDay)
		assert.Len(t, s.backups("vm1"), 1)
		assert.Len(t, s.backups("vm2"), 1)
		assert.Contains(t, s.setPolicy(api.BackupPolicySetArgs{Guests: []string{"vm1"}}), "no policy backs up these guests any more: vm2")
	})
}

func TestOlderHostRefusesTagsInPolicies(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.b.release.Set(secondRelease)
		c := s.Submit("kvm-a", api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Dir: s.dir, Tags: []string{"prod"}})
		assert.Contains(t, c.Error, "virtlvm on kvm-b is too old")
	})
}

func TestOlderHostRefusesTagsInARestoredPolicy(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.tag("vm1", "prod")
		s.setPolicy(api.BackupPolicySetArgs{Tags: []string{"prod"}})
		s.after(oneDay)
		s.must(api.KindBackupPolicyDelete, deleteNightly)
		result, _ := s.restoreCluster(api.ClusterRestoreArgs{From: s.dir})
		assert.Equal(t, []string{"nightly"}, result.Policies)
		s.b.release.Set(secondRelease)
		c := s.Submit("kvm-a", api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Resume: true})
		assert.Contains(t, c.Error, "virtlvm on kvm-b is too old")
	})
}
