package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster/suite"
)

func (s *backupSim) restoreCluster(a api.ClusterRestoreArgs) (r api.ClusterRestoreResult, c api.Command) {
	s.t.Helper()
	c = s.must(api.KindClusterRestore, a)
	require.NoError(s.t, json.Unmarshal(c.Answer, &r))
	r.Guests = nil // see accounts
	return r, c
}

func (s *backupSim) alarms() string { return fmt.Sprint(s.b.Engine().Reporter.Health.Problems()) }

func TestOffsiteCopyBringsTheSiteBack(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		remote := t.TempDir()
		_, err := s.b.Node().Alarms.SetRemotes(ctx, api.BackupRemotesRequest{Config: "[far]\ntype = alias\nremote = " + remote + "\n"})
		require.NoError(t, err)
		s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/swap", Size: 4 << 20})
		s.addGuest(1, Disk{Path: "swap"})
		s.addGuest(2)
		s.addGuest(3)
		s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.must(api.KindHAEnable, api.HAArgs{Guest: "vm1", Priority: new(7)})
		s.must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Protect: new(true), Freeze: new(false)})
		s.must(api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdb"}})
		s.startOn(s.a)
		assert.Contains(t, s.setPolicy(api.BackupPolicySetArgs{
			CopyTo: new("far:site/"), Last: new(1), Verify: "daily",
		}), "far:site is not encrypted")
		s.after(oneDay)
		early := s.now().Add(time.Minute)
		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm3"})
		s.Write("kvm-a", "vm1", "vda", 0, 7)
		s.after(oneDay)
		s.after(0)
		status := s.status()["vm1"]
		assert.Equal(t, &api.BackupCopyStatus{
			Remote: "far:site", State: api.CopyOK, Latest: status.LastSuccess, LastVerified: status.Copy.LastVerified,
		}, status.Copy)
		assert.NotZero(t, status.Copy.LastVerified)
		assert.Len(t, s.backups("vm1"), 1)

		s.must(api.KindBackupPolicyDelete, deleteNightly)
		s.must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		s.must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Protect: new(false)})
		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm2"})
		result, c := s.restoreCluster(api.ClusterRestoreArgs{From: "far:site", Start: true})
		assert.Equal(t, api.ClusterRestoreResult{
			Restored: []string{"vm1", "vm2"}, Started: []string{"vm1"}, Policies: []string{"nightly"},
		}, result)
		assert.Regexp(t, "had been deleted.*: vm3.*content of disk vdb", c.Outcome)
		e, _ := s.a.Node().Registry.Lookup("vm1")
		assert.Equal(t, 7, e.Policy().Priority)
		own, _ := s.a.Node().Deps().Records().Read(ctx, UUID(1), "")
		assert.True(t, own.Protected() && own.NoFreeze())
		status = s.status()["vm1"]
		assert.Equal(t, []any{api.BackupSuspended, []string{"vdb"}}, []any{status.State, status.Excluded})
		s.must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		volume := regexp.MustCompile(`vg_san/vm1-vda-r\w+`).FindString(s.definitionOf(s.a, "vm1"))
		assert.EqualValues(t, 7, s.flatContent(volume)[0])

		result, _ = s.restoreCluster(api.ClusterRestoreArgs{From: remote + "/site", AsOf: early})
		assert.Equal(t, api.ClusterRestoreResult{Restored: []string{"vm3"}, Existing: []string{"vm1", "vm2"}}, result)
		assert.Contains(t, s.must(api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Resume: true}).Outcome, "next run: 2027")
		left, _ := filepath.Glob(s.a.Node().Config().Paths.StateDir + "/outlines/*")
		assert.Empty(t, left)
	})
}

func TestAbsentRemoteDelaysNothingAndIsReported(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		remote := t.TempDir() + "/far"
		require.NoError(t, os.WriteFile(remote, nil, 0o600))
		s.addGuest(1)
		s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.startOn(s.a)
		s.setPolicy(api.BackupPolicySetArgs{CopyTo: new(remote + "/site"), Last: new(1), Verify: api.Never})
		s.after(13 * time.Hour)
		assert.Contains(t, s.alarms(), "failed to upload")
		assert.Equal(t, api.CopyFailed, s.status()["vm1"].Copy.State)
		s.after(2 * oneDay)
		status := s.status()["vm1"]
		assert.Equal(t, []any{api.BackupOK, api.CopyBehind, true}, []any{status.State, status.Copy.State, status.Copy.Behind})
		assert.Contains(t, s.alarms(), "is behind")
		assert.Len(t, s.backups("vm1"), 2)

		require.NoError(t, os.Remove(remote))
		s.Fail("kvm-a")
		s.after(2 * time.Hour)
		assert.Equal(t, api.CopyOK, s.status()["vm1"].Copy.State)
		assert.NotContains(t, s.alarms(), "cop")
		var list api.BackupList
		require.NoError(t, json.Unmarshal(s.must(api.KindBackupList,
			api.BackupListArgs{FromRemote: api.FromRemote{Remote: remote + "/site"}}).Answer, &list))
		assert.Len(t, list.Backups, 2)
	})
}

func TestClusterRestoreFromDirectory(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		for n := range 2 {
			s.addGuest(n + 1)
		}
		s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.must(api.KindHAEnable, api.HAArgs{Guest: "vm1", Priority: new(7), Hosts: &[]string{"kvm-b"}})
		for _, guest := range []string{"vm1", "vm2"} {
			s.must(api.KindBackupCreate, api.BackupCreateArgs{Guest: guest, Dir: s.dir})
		}
		r := backupdir.Repo{FS: s.files(s.a), Path: s.dir + "/vm1"}
		m, err := r.Load(ctx, s.backups("vm1")[0].ID)
		require.NoError(t, err)
		m.HA.Hosts = &[]string{"lost"}
		data, _ := m.Encode()
		require.NoError(t, os.WriteFile(r.Path+"/"+backupdir.ManifestName(m.ID), data, 0o600))
		image := s.backups("vm2")[0].Disks[0].File
		backupfixture.Flip(t, image)
		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm2"})

		for want, a := range map[string]api.ClusterRestoreArgs{
			"no backup from that time": {From: s.dir, AsOf: s.now().Add(-oneDay)},
			"no backup of a guest db":  {From: s.dir, Guests: []string{"db"}},
			"vg_none was not found":    {From: s.dir, RestoreMaps: api.RestoreMaps{VGs: map[string]string{"vg_san": "vg_none"}}},
			"has no remote far":        {From: "far:"},
		} {
			assert.Contains(t, s.Submit("kvm-a", api.KindClusterRestore, a).Error, want)
		}
		assert.Regexp(t, "restored: 1.*vm2.*is damaged.*no host lost",
			s.Submit("kvm-a", api.KindClusterRestore, api.ClusterRestoreArgs{From: s.dir}).Error)
		e, _ := s.a.Node().Registry.Lookup("vm1")
		assert.Equal(t, 7, e.Policy().Priority)

		backupfixture.Flip(t, image)
		s.must(api.KindBackupVerify, api.BackupVerifyArgs{Dir: s.dir})
		s.must(api.KindHADisable, api.RegisterArgs{Guest: "vm1"}) // as if a host had failed before it was enabled
		result, _ := s.restoreCluster(api.ClusterRestoreArgs{From: s.dir})
		assert.Equal(t, api.ClusterRestoreResult{Restored: []string{"vm2"}, Existing: []string{"vm1"}}, result)
		e, _ = s.a.Node().Registry.Lookup("vm1")
		assert.Equal(t, 7, e.Policy().Priority)
	})
}

func TestClusterRestoreSparesTheGuestsOfAFailedHost(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.newBackup()
		s.Fail("kvm-a")
		c := s.Submit("kvm-b", api.KindClusterRestore, api.ClusterRestoreArgs{From: s.dir})
		assert.Contains(t, c.Error, "kvm-a, which is down, may have the guest")
		assert.NotContains(t, s.tags("vg_san/vm1"), model.TagSuperseded)
	})
}

// unreadable is an engine that cannot look up one volume.
type unreadable struct {
	deps.Engine
	volume string
}

func (e unreadable) Lookup(ctx context.Context, name string) (model.Volume, error) {
	if name == e.volume {
		return model.Volume{}, api.NewError(api.KindStuck, "its volume group does not respond")
	}
	return e.Engine.Lookup(ctx, name)
}

func TestClusterRestoreDoesNotTakeUnreadableVolumesForLost(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.newBackup()
		s.Fail("kvm-a")
		c := s.Submit("kvm-b", api.KindClusterRestore, api.ClusterRestoreArgs{From: s.dir})
		assert.Contains(t, c.Error, "it is unknown whether vg_san/vm1 still exists")
	}, func(h *Host, d *deps.Deps) {
		if h.Name == "kvm-b" {
			d.Engine = unreadable{d.Engine, "vg_san/vm1"}
		}
	})
}
