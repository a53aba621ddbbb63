package backup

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func restoreCluster(s *rig.BackupSim, a api.ClusterRestoreArgs) (r api.ClusterRestoreResult, c api.Command) {
	s.T.Helper()
	c = s.Must(api.KindClusterRestore, a)
	require.NoError(s.T, json.Unmarshal(c.Answer, &r))
	r.Guests = nil // see accounts
	return r, c
}

func healthProblems(s *rig.BackupSim) string {
	return fmt.Sprint(s.B.Engine().Reporter.Health.Problems())
}

func TestOffsiteCopyBringsTheSiteBack(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		remote := t.TempDir()
		_, err := s.B.Node().Alarms.SetRemotes(ctx, api.BackupRemotesRequest{Config: "[far]\ntype = alias\nremote = " + remote + "\n"})
		require.NoError(t, err)
		s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/swap", Size: 4 << 20})
		s.AddGuest(1, cluster.Disk{Path: "swap"})
		s.AddGuest(2)
		s.AddGuest(3)
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.Must(api.KindHAEnable, api.HAArgs{Guest: "vm1", Priority: new(7)})
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Protect: new(true), Freeze: new(false)})
		s.Must(api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdb"}})
		s.StartOn(s.A)
		assert.Contains(t, s.SetPolicy(api.BackupPolicySetArgs{
			CopyTo: new("far:site/"), Last: new(1), Verify: "daily",
		}), "far:site is not encrypted")
		s.After(oneDay)
		early := s.Now().Add(time.Minute)
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm3"})
		s.Write("kvm-a", "vm1", "vda", 0, 7)
		s.After(oneDay)
		s.After(0)
		status := s.Status()["vm1"]
		assert.Equal(t, &api.BackupCopyStatus{
			Remote: "far:site", State: api.CopyOK, Latest: status.LastSuccess, LastVerified: status.Copy.LastVerified,
		}, status.Copy)
		assert.NotZero(t, status.Copy.LastVerified)
		assert.Len(t, s.Backups("vm1"), 1)

		s.Must(api.KindBackupPolicyDelete, rig.DeleteNightly)
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", Protect: new(false)})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm2"})
		result, c := restoreCluster(s, api.ClusterRestoreArgs{From: "far:site", Start: true})
		assert.Equal(t, api.ClusterRestoreResult{
			Restored: []string{"vm1", "vm2"}, Started: []string{"vm1"}, Policies: []string{"nightly"},
		}, result)
		assert.Regexp(t, "had been deleted.*: vm3.*content of disk vdb", c.Outcome)
		e, _ := s.A.Node().Registry.Lookup("vm1")
		assert.Equal(t, 7, e.Policy().Priority)
		own, _ := s.A.Node().Deps().Records().Read(ctx, cluster.UUID(1), "")
		assert.True(t, own.Protected() && own.NoFreeze())
		status = s.Status()["vm1"]
		assert.Equal(t, []any{api.BackupSuspended, []string{"vdb"}}, []any{status.State, status.Excluded})
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		volume := regexp.MustCompile(`vg_san/vm1-vda-r\w+`).FindString(s.DefinitionOf(s.A, "vm1"))
		assert.EqualValues(t, 7, s.FlatContent(volume)[0])

		result, _ = restoreCluster(s, api.ClusterRestoreArgs{From: remote + "/site", AsOf: early})
		assert.Equal(t, api.ClusterRestoreResult{Restored: []string{"vm3"}, Existing: []string{"vm1", "vm2"}}, result)
		assert.Contains(t, s.Must(api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Resume: true}).Outcome, "next run: 2027")
		left, _ := filepath.Glob(s.A.Node().Config().Paths.StateDir + "/outlines/*")
		assert.Empty(t, left)
	})
}

func TestAbsentRemoteDelaysNothingAndIsReported(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		remote := t.TempDir() + "/far"
		require.NoError(t, os.WriteFile(remote, nil, 0o600))
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.StartOn(s.A)
		s.SetPolicy(api.BackupPolicySetArgs{CopyTo: new(remote + "/site"), Last: new(1), Verify: api.Never})
		s.After(13 * time.Hour)
		assert.Contains(t, healthProblems(s), "failed to upload")
		assert.Equal(t, api.CopyFailed, s.Status()["vm1"].Copy.State)
		s.After(2 * oneDay)
		status := s.Status()["vm1"]
		assert.Equal(t, []any{api.BackupOK, api.CopyBehind, true}, []any{status.State, status.Copy.State, status.Copy.Behind})
		assert.Contains(t, healthProblems(s), "is behind")
		assert.Len(t, s.Backups("vm1"), 2)

		require.NoError(t, os.Remove(remote))
		s.Fail("kvm-a")
		s.After(2 * time.Hour)
		assert.Equal(t, api.CopyOK, s.Status()["vm1"].Copy.State)
		assert.NotContains(t, healthProblems(s), "cop")
		var list api.BackupList
		require.NoError(t, json.Unmarshal(s.Must(api.KindBackupList,
			api.BackupListArgs{FromRemote: api.FromRemote{Remote: remote + "/site"}}).Answer, &list))
		assert.Len(t, list.Backups, 2)
	})
}

func TestClusterRestoreFromDirectory(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for n := range 2 {
			s.AddGuest(n + 1)
		}
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.Must(api.KindHAEnable, api.HAArgs{Guest: "vm1", Priority: new(7), Hosts: &[]string{"kvm-b"}})
		for _, guest := range []string{"vm1", "vm2"} {
			s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: guest, Dir: s.Dir})
		}
		r := backupdir.Repo{FS: s.Files(s.A), Path: s.Dir + "/vm1"}
		m, err := r.Load(ctx, s.Backups("vm1")[0].ID)
		require.NoError(t, err)
		m.HA.Hosts = &[]string{"lost"}
		data, _ := m.Encode()
		require.NoError(t, os.WriteFile(r.Path+"/"+backupdir.ManifestName(m.ID), data, 0o600))
		image := s.Backups("vm2")[0].Disks[0].File
		backupfixture.Flip(t, image)
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm2"})

		for want, a := range map[string]api.ClusterRestoreArgs{
			"none from before --as-of": {From: s.Dir, AsOf: s.Now().Add(-oneDay)},
			"no backup of a guest db":  {From: s.Dir, Guests: []string{"db"}},
			"vg_none was not found":    {From: s.Dir, RestoreMaps: api.RestoreMaps{VGs: map[string]string{"vg_san": "vg_none"}}},
			"has no remote far":        {From: "far:"},
		} {
			assert.Contains(t, s.Submit("kvm-a", api.KindClusterRestore, a).Error, want)
		}
		assert.Regexp(t, "restored: 1.*vm2.*is damaged.*no host lost",
			s.Submit("kvm-a", api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir}).Error)
		e, _ := s.A.Node().Registry.Lookup("vm1")
		assert.Equal(t, 7, e.Policy().Priority)

		backupfixture.Flip(t, image)
		s.Must(api.KindBackupVerify, api.BackupVerifyArgs{Dir: s.Dir})
		s.Must(api.KindHADisable, api.RegisterArgs{Guest: "vm1"}) // as if a host had failed before it was enabled
		result, _ := restoreCluster(s, api.ClusterRestoreArgs{From: s.Dir})
		assert.Equal(t, api.ClusterRestoreResult{Restored: []string{"vm2"}, Existing: []string{"vm1"}}, result)
		e, _ = s.A.Node().Registry.Lookup("vm1")
		assert.Equal(t, 7, e.Policy().Priority)
	})
}

func TestClusterRestoreSparesTheGuestsOfAFailedHost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		takeBackup(s)
		s.Fail("kvm-a")
		c := s.Submit("kvm-b", api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir})
		assert.Contains(t, c.Error, "kvm-a, which is down, may have the guest")
		assert.NotContains(t, s.Tags("vg_san/vm1"), model.TagSuperseded)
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
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		takeBackup(s)
		s.Fail("kvm-a")
		c := s.Submit("kvm-b", api.KindClusterRestore, api.ClusterRestoreArgs{From: s.Dir})
		assert.Contains(t, c.Error, "it is unknown whether vg_san/vm1 still exists")
	}, func(h *cluster.Host, d *deps.Deps) {
		if h.Name == "kvm-b" {
			d.Engine = unreadable{d.Engine, "vg_san/vm1"}
		}
	})
}
