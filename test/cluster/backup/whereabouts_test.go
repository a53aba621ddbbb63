package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// ownDisks gives the hosts different directories at one path, as far as their questions to each other are concerned.
type ownDisks struct {
	path, other string
	active      atomic.Bool
}

func (o *ownDisks) adapt(_ *cluster.Host, d *deps.Deps) {
	peers := d.Peers
	d.Peers = api.CallerFunc(func(ctx context.Context, host, path string, in, out any) error {
		if o.active.Load() && path == "/v1/peer/backup/token" {
			in = o.translate(in)
		}
		err := peers.Call(ctx, host, path, in, out)
		if err == nil && o.active.Load() && path == "/v1/peer/backup/known" {
			return json.Unmarshal(o.translate(out), out)
		}
		return err
	})
}

func (o *ownDisks) translate(message any) json.RawMessage {
	text, _ := json.Marshal(message)
	return bytes.ReplaceAll(text, []byte(o.path), []byte(o.other))
}

func TestPolicyNeedsTheSameDirectoriesOnAllHosts(t *testing.T) {
	suite.Ordinary(t)
	for _, name := range []string{"directory", "remote"} {
		disks := &ownDisks{path: t.TempDir(), other: t.TempDir()}
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			args := api.BackupPolicySetArgs{Name: "nightly", Dir: disks.path}
			state := func() string { return s.Status()["vm1"].State }
			if name == "remote" {
				args = api.BackupPolicySetArgs{Name: "nightly", Dir: s.Dir, CopyTo: new(disks.path)}
				state = func() string { return s.Status()["vm1"].Copy.State }
			}
			s.AddGuest(1)
			disks.active.Store(true)
			assert.Contains(t, s.Submit("kvm-a", api.KindBackupPolicySet, args).Error, "is not the same directory on kvm-a and kvm-b")

			disks.active.Store(false)
			s.SetPolicy(args)
			s.After(oneDay)
			s.After(0)
			assert.Equal(t, "ok", state())

			disks.active.Store(true)
			s.NewScheduler(s.A)
			assert.Equal(t, "failed", state(), "even before the first pass")
			s.After(time.Minute)
			assert.Contains(t, healthProblems(s), "the hosts do not share the "+name)

			disks.active.Store(false)
			s.After(time.Minute)
			assert.Equal(t, "ok", state())
			assert.Equal(t, "[]", healthProblems(s))

			require.NoError(t, os.Remove(disks.other))
			disks.active.Store(true)
			s.After(time.Minute)
			assert.Equal(t, "failed", state())
			assert.Contains(t, problemsAfterPass(s), "kvm-b cannot use "+disks.path)
		}, disks.adapt)
	}
}

func TestLatestBackupIsTheSameFromEveryHost(t *testing.T) {
	suite.Ordinary(t)
	disks := &ownDisks{path: t.TempDir(), other: t.TempDir()}
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		ask := func(kind string, args any) string {
			c := s.Submit("kvm-b", kind, args)
			return c.Outcome + c.Error
		}
		restore := func(id string) string {
			return ask(api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Backup: id, Disk: "vda"})
		}
		s.AddGuest(1)
		first := takeBackup(s)
		s.After(time.Hour)
		s.Dir = disks.path
		second := takeBackup(s)

		assert.Contains(t, restore(""), "from backup "+second.ID)
		assert.Contains(t, ask(api.KindBackupList, api.BackupListArgs{}), "found: 2")
		assert.Contains(t, ask(api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1"}), "verified: 2")

		disks.active.Store(true)
		for _, selection := range []string{"", second.ID, "2027-01-01 23:00 UTC"} {
			assert.Contains(t, restore(selection), "backup "+second.ID+" of guest vm1 is in "+disks.other+" on kvm-a")
		}
		assert.Contains(t, restore(first.ID), "from backup "+first.ID)
		assert.Contains(t, restore("2027-01-01 12:30 UTC"), "from backup "+first.ID)
		assert.Contains(t, ask(api.KindBackupList, api.BackupListArgs{}), "kvm-a has backups in "+disks.other)
	}, disks.adapt)
}

func TestSilentHostMayKnowALaterBackup(t *testing.T) {
	suite.Ordinary(t)
	withNightly(t, api.BackupPolicySetArgs{}, func(t *testing.T, s *rig.BackupSim) {
		restore := api.BackupRestoreArgs{Guest: "vm1", Disk: "vda"}
		s.Fail("kvm-b")
		refusal := s.Submit("kvm-a", api.KindBackupRestore, restore).Error
		assert.Contains(t, refusal, "kvm-b may know a later backup")
		assert.Contains(t, refusal, "the latest that was found is "+latestBackup(s).ID)
		assert.Contains(t, s.Must(api.KindBackupList, api.BackupListArgs{}).Outcome, "the list is incomplete")
		restore.Backup = latestBackup(s).ID
		s.Must(api.KindBackupRestore, restore)
	})
}

func TestDrillNeverBecomesTheLatest(t *testing.T) {
	suite.Ordinary(t)
	remote := t.TempDir()
	withNightly(t, api.BackupPolicySetArgs{CopyTo: &remote}, func(t *testing.T, s *rig.BackupSim) {
		loseSite := func() {
			s.After(0)
			s.Must(api.KindBackupPolicyDelete, rig.DeleteNightly)
			s.Must(api.KindBackupRemoteAccept, api.BackupRemoteAcceptArgs{Remote: remote, Undo: true})
			s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
			s.Dir = t.TempDir()
		}
		production := latestBackup(s)
		loseSite()
		restoreCluster(s, api.ClusterRestoreArgs{From: remote})
		for _, resume := range []api.BackupPolicySetArgs{{Name: "nightly", Resume: true}, {Name: "nightly", Schedule: "daily"}} {
			assert.Contains(t, s.Submit("kvm-a", api.KindBackupPolicySet, resume).Error, "add --copy-to '' in a drill")
		}
		s.SetPolicy(api.BackupPolicySetArgs{Resume: true, CopyTo: &remote})
		s.After(oneDay)
		loseSite()

		for _, selection := range []string{"", "2027-01-09 00:00 UTC"} {
			args := api.BackupRestoreArgs{Guest: "vm1", Backup: selection, FromRemote: api.FromRemote{Remote: remote}}
			assert.Contains(t, s.Submit("kvm-a", api.KindBackupRestore, args).Error, "several clusters have uploaded")
		}
		refusal := s.Submit("kvm-a", api.KindClusterRestore, api.ClusterRestoreArgs{From: remote}).Error
		choice := regexp.MustCompile(`cluster (\w+) from [^,]* up to backup ` + production.ID).FindStringSubmatch(refusal)
		require.NotNil(t, choice, refusal)

		for _, args := range []api.ClusterRestoreArgs{
			{From: remote, Cluster: choice[1]}, {From: remote, AsOf: production.Created.Add(time.Hour)},
		} {
			var result api.ClusterRestoreResult
			require.NoError(t, json.Unmarshal(s.Must(api.KindClusterRestore, args).Answer, &result))
			assert.Equal(t, production.ID, result.Guests[0].Backup)
		}
	})
}

func TestUploadInClearTextNeedsConsent(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		configure := func(settings string) {
			_, err := s.A.Node().Alarms.SetRemotes(ctx, api.BackupRemotesRequest{Config: "[plain]\ntype = memory\n[far]\n" + settings + "\n"})
			require.NoError(t, err)
		}
		upload := api.BackupCopyArgs{Guest: "vm1", Dir: s.Dir, Remote: "far:site"}
		set := api.BackupPolicySetArgs{Name: "nightly", Dir: s.Dir, CopyTo: &upload.Remote}
		s.AddGuest(1)
		takeBackup(s)

		configure("type = alias\nremote = plain:")
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupCopy, upload).Error, "add --unencrypted")
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupPolicySet, set).Error, "add --unencrypted")

		configure("type = alias\nremote = " + t.TempDir())
		s.SetPolicy(set)
		configure("type = alias\nremote = plain:")
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupCopy, upload).Error, "policy set nightly --copy-to far:site --unencrypted")
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupPolicySet, set).Error, "add --unencrypted")

		set.Unencrypted = true
		s.SetPolicy(set)
		set.Unencrypted = false
		s.SetPolicy(set) // it is now stored as by 0.5.0
		assert.NotContains(t, s.Submit("kvm-a", api.KindBackupCopy, upload).Error, "--unencrypted")
	})
}
