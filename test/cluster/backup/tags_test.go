package backup

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func tagGuest(s *rig.BackupSim, guest string, tags ...string) {
	s.T.Helper()
	s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: guest, AddTags: tags})
}

// listedTags returns the tags of all guests by name, as kvm-b lists them.
func listedTags(s *rig.BackupSim) map[string][]string {
	s.T.Helper()
	all, err := s.B.Node().ClusterGuests(ctx)
	require.NoError(s.T, err)
	tags := map[string][]string{}
	for _, g := range all.Guests {
		tags[g.Name] = g.Tags
	}
	return tags
}

func TestTagsSurviveRevertAndRestoreButNoCopy(t *testing.T) {
	suite.Ordinary(t)
	for _, registered := range []bool{false, true} {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			if s.AddGuest(1); registered {
				s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
			}
			tagGuest(s, "vm1", "web", "env=test", "web")
			s.Must(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "clone"})
			takeBackup(s)
			s.Must(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
			c := s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", AddTags: []string{"env=prod"}, RemoveTags: []string{"env=test"}})
			assert.Contains(t, c.Outcome, "tags: env=prod, web")
			before, now := []string{"env=test", "web"}, []string{"env=prod", "web"}

			s.Must(api.KindSnapshotRevert, rig.SnapshotOfVM1("one"))
			assert.Equal(t, now, listedTags(s)["vm1"])
			s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
			s.Restore(api.BackupRestoreArgs{})
			s.Restore(api.BackupRestoreArgs{Name: "copy"})
			assert.Equal(t, map[string][]string{"vm1": now, "clone": nil, "copy": nil}, listedTags(s))

			s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", RemoveTags: now})
			assert.NotContains(t, s.DefinitionOf(s.A, "vm1"), "tags")
			s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
			s.Restore(api.BackupRestoreArgs{})
			assert.Equal(t, before, listedTags(s)["vm1"])
		})
	}
}

func TestInvalidTagsChangeNothing(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		var many []string
		for i := range api.MaxTags + 1 {
			many = append(many, fmt.Sprint("t", i))
		}
		for want, a := range map[string]api.GuestSetArgs{
			`invalid tag "<b>"`:      {AddTags: []string{"good", "<b>"}},
			`invalid tag ""`:         {AddTags: []string{""}},
			"both added and removed": {AddTags: []string{"a"}, RemoveTags: []string{"a"}},
			"at most 128 tags":       {AddTags: many},
		} {
			a.Guest = "vm1"
			assert.Contains(t, s.Submit("kvm-b", api.KindGuestSet, a).Error, want)
		}
		assert.Empty(t, listedTags(s)["vm1"])
	})
}

func TestPolicySelectsByTag(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.AddGuest(2)
		tagGuest(s, "vm1", "prod")
		assert.Contains(t, s.SetPolicy(api.BackupPolicySetArgs{Tags: []string{"prod", "prdo"}}), "no guest has the tag prdo yet")
		s.After(oneDay)
		assert.Equal(t, api.BackupOK, s.Status()["vm1"].State)
		assert.Equal(t, api.BackupNoPolicy, s.Status()["vm2"].State)

		tagGuest(s, "vm2", "prod")
		c := s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", RemoveTags: []string{"prod"}})
		assert.Contains(t, c.Outcome, "no backup policy selects guest vm1 any more")
		s.SetPolicy(api.BackupPolicySetArgs{Last: new(5)})
		s.After(oneDay)
		assert.Len(t, s.Backups("vm1"), 1)
		assert.Len(t, s.Backups("vm2"), 1)
		assert.Contains(t, s.SetPolicy(api.BackupPolicySetArgs{Guests: []string{"vm1"}}), "no policy backs up these guests any more: vm2")
	})
}

func TestPolicyWithTagsIsRestored(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		tagGuest(s, "vm1", "prod")
		s.SetPolicy(api.BackupPolicySetArgs{Tags: []string{"prod"}})
		s.After(oneDay)
		s.Must(api.KindBackupPolicyDelete, rig.DeleteNightly)
		result, _ := restoreCluster(s, api.ClusterRestoreArgs{From: s.Dir})
		assert.Equal(t, []string{"nightly"}, result.Policies)
	})
}
