package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const thirtyDays int64 = 30 * 24 * 3600

// withTwoBackups gives vm1 and vm2 two backups of the policy nightly.
func withTwoBackups(s *rig.BackupSim, a api.BackupPolicySetArgs) {
	s.AddGuest(1)
	s.AddGuest(2)
	a.Verify = api.Never
	s.SetPolicy(a)
	s.After(oneDay)
	s.After(oneDay)
	require.Len(s.T, s.Backups("vm1"), 2)
}

func deleteVM1(s *rig.BackupSim) {
	s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm1"})
	s.After(0)
}

func expireAfter(s *rig.BackupSim, d time.Duration) {
	s.Offset.Add(int64(d))
	s.DeleteExpired()
}

func recordedDeletions(s *rig.BackupSim) map[string]policy.Deletion {
	stored, err := s.Live()[0].Node().Deps().Policies().Read(ctx)
	require.NoError(s.T, err)
	return stored.Deleted
}

func remoteBackups(s *rig.BackupSim, remote, guest string) []api.Backup {
	var list api.BackupList
	c := s.Must(api.KindBackupList, api.BackupListArgs{Guest: guest, FromRemote: api.FromRemote{Remote: remote}})
	require.NoError(s.T, json.Unmarshal(c.Answer, &list))
	return list.Backups
}

func TestBackupsOfADeletedGuestStayMarkedUntilThePolicyEndsThem(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		remote := t.TempDir()
		withTwoBackups(s, api.BackupPolicySetArgs{CopyTo: &remote})
		deleteVM1(s)
		deleted := s.Now()
		expireAfter(s, 20*oneDay)
		for _, b := range append(s.Backups("vm1"), remoteBackups(s, remote, "vm1")...) {
			assert.WithinDuration(t, deleted, b.GuestDeleted, time.Hour)
			assert.Zero(t, b.Expires)
		}
		assert.Zero(t, s.Backups("vm2")[0].GuestDeleted)

		for _, seconds := range []int64{30, -1, 1 << 62} {
			refused := s.Submit("kvm-a", api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", KeepDeleted: &seconds})
			assert.Contains(t, refused.Error, "the backups of deleted guests")
		}
		s.SetPolicy(api.BackupPolicySetArgs{KeepDeleted: new(thirtyDays)})
		expireAfter(s, 9*oneDay)
		require.Len(t, s.Backups("vm1"), 2)
		assert.WithinDuration(t, deleted.Add(30*oneDay), s.Backups("vm1")[0].Expires, time.Hour)
		early := s.Submit("kvm-a", api.KindBackupDelete, api.BackupDeleteArgs{Guest: cluster.UUID(1), Dir: s.Dir, Expired: true})
		assert.Contains(t, early.Error, "no backup of the deleted guest vm1 has expired")

		expireAfter(s, 2*oneDay)
		assert.Empty(t, s.Backups("vm1"))
		assert.Empty(t, remoteBackups(s, remote, "vm1"))
		assert.Empty(t, recordedDeletions(s))
		assert.NotEmpty(t, s.Backups("vm2"))
		assert.NotEmpty(t, remoteBackups(s, remote, "vm2"))
		assert.Equal(t, "[]", healthProblems(s))
	})
}

func TestOnlyThePolicysBackupsOfADeletedGuestExpire(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		withTwoBackups(s, api.BackupPolicySetArgs{KeepDeleted: new(thirtyDays)})
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1"})
		deleteVM1(s)
		expireAfter(s, 31*oneDay)
		left := s.Backups("vm1")
		require.Len(t, left, 1)
		assert.Empty(t, left[0].Policy)
		assert.NotZero(t, left[0].GuestDeleted)
		assert.Equal(t, map[string][]string{s.Dir: {"nightly"}}, recordedDeletions(s)[cluster.UUID(1)].Places, "it is not tried again")
		s.Must(api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1", Dir: s.Dir})

		s.Must(api.KindBackupDelete, api.BackupDeleteArgs{Guest: "vm1", All: true})
		assert.Empty(t, s.Backups("vm1"))
		assert.Empty(t, recordedDeletions(s))
	})
}

func TestDoubtKeepsTheBackupsOfAGuest(t *testing.T) {
	suite.Ordinary(t)
	undefine := func(s *rig.BackupSim) {
		require.NoError(s.T, os.Remove(filepath.Join(s.A.Dir, "etc/libvirt/qemu/vm1.xml")))
		s.After(0)
	}
	for name, tc := range map[string]struct {
		prepare func(*rig.BackupSim)
		refusal string
	}{
		"it is only missing": {undefine, "no record"},
		"it was restored": {func(s *rig.BackupSim) {
			deleteVM1(s)
			s.Restore(api.BackupRestoreArgs{})
			assert.Empty(s.T, recordedDeletions(s))
		}, "no record"},
		"virsh has defined it again": {func(s *rig.BackupSim) {
			deleteVM1(s)
			cluster.Define(s.T, s.B, "vm1", 1)
		}, "kvm-b has the deleted guest vm1 again"},
		"a host is down": {func(s *rig.BackupSim) {
			deleteVM1(s)
			s.Offset.Add(int64(31 * oneDay))
			_, err := s.A.Node().Deps().Clock.Read(ctx)
			require.NoError(s.T, err)
			s.Fail("kvm-b")
		}, "kvm-b"},
		"the clocks differ": {func(s *rig.BackupSim) {
			deleteVM1(s)
			s.B.Skew.Set(-31 * oneDay)
		}, "the clocks of kvm-a and kvm-b differ"},
		"a volume reads from it": {func(s *rig.BackupSim) {
			deleteVM1(s)
			pin := fmt.Sprintf("%s/vm1/%s.vg.lv.pin", s.Dir, s.Backups("vm1")[1].ID)
			require.NoError(s.T, os.WriteFile(pin, nil, 0o600))
		}, "still being restored"},
	} {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				withTwoBackups(s, api.BackupPolicySetArgs{KeepDeleted: new(thirtyDays)})
				tc.prepare(s)
				s.Offset.Add(int64(31 * oneDay))
				c := s.Submit("kvm-a", api.KindBackupDelete, api.BackupDeleteArgs{Guest: cluster.UUID(1), Dir: s.Dir, Expired: true})
				assert.Contains(t, c.Error, tc.refusal)
				s.DeleteExpired()
				assert.Len(t, s.Backups(cluster.UUID(1)), 2)
			})
		})
	}
}

func TestUnreadableBackupsExpireOnceTheyCanBeRead(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		withTwoBackups(s, api.BackupPolicySetArgs{KeepDeleted: new(thirtyDays)})
		deleteVM1(s)
		paths, err := filepath.Glob(s.Dir + "/vm1/*.manifest.json")
		require.NoError(t, err)
		manifests := map[string][]byte{}
		for _, path := range paths {
			manifests[path], err = os.ReadFile(path)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(path, []byte("{"), 0o600))
		}
		s.Offset.Add(int64(31 * oneDay))
		c := s.Submit("kvm-a", api.KindBackupDelete, api.BackupDeleteArgs{Guest: cluster.UUID(1), Dir: s.Dir, Expired: true})
		assert.Contains(t, c.Error, "cannot determine whose backups")
		require.Len(t, recordedDeletions(s), 1)

		for path, content := range manifests {
			require.NoError(t, os.WriteFile(path, content, 0o600))
		}
		s.DeleteExpired()
		assert.Empty(t, s.Backups("vm1"))
		assert.Empty(t, recordedDeletions(s))
	})
}

func TestAGuestThatIsBackCancelsTheRecordOfItsDeletion(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		withTwoBackups(s, api.BackupPolicySetArgs{KeepDeleted: new(thirtyDays)})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm2"})
		deleteVM1(s)
		require.Len(t, recordedDeletions(s), 2)

		s.AddGuest(1)
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})
		assert.NotContains(t, recordedDeletions(s), cluster.UUID(1), "a later backup")
		s.AddGuest(2)
		expireAfter(s, time.Hour)
		assert.Empty(t, recordedDeletions(s), "a definition")
		stored, err := s.A.Node().Deps().Records().Read(ctx, model.ClusterRecord, "")
		require.NoError(t, err)
		assert.NotContains(t, stored.Sections, model.SectionDeletedGuests.Name)
	})
}

func TestDeleteAllRefusesAnAmbiguousName(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		remote := t.TempDir()
		withTwoBackups(s, api.BackupPolicySetArgs{CopyTo: &remote})
		refusals := func(guest string) (all []string) {
			for _, a := range []api.BackupDeleteArgs{{Dir: s.Dir}, {FromRemote: api.FromRemote{Remote: remote}}} {
				a.Guest = guest
				a.All = true
				all = append(all, s.Submit("kvm-a", api.KindBackupDelete, a).Error)
			}
			return all
		}
		assertRefused := func(guest, want string) {
			for _, refusal := range refusals(guest) {
				assert.Contains(t, refusal, want)
			}
		}

		s.Must(api.KindGuestRename, map[string]string{"guest": "vm2", "name": "web"})
		assertRefused("vm2", "guest vm2 was renamed to web")
		deleteVM1(s)
		s.Must(api.KindGuestRename, map[string]string{"guest": "web", "name": "vm1"})
		assertRefused("vm1", "several guests have had the name vm1")
		assertRefused("vm*", "no backup")
		for _, a := range []api.BackupDeleteArgs{
			{},
			{All: true, Backup: s.Backups("vm1")[0].ID},
			{All: true, Expired: true},
			{All: true, Dependents: true},
			{Backup: s.Backups("vm1")[0].ID, FromRemote: api.FromRemote{Remote: remote}},
		} {
			a.Guest = cluster.UUID(2)
			assert.NotEmpty(t, s.Submit("kvm-a", api.KindBackupDelete, a).Error, "%+v", a)
		}
		copied := api.BackupDeleteArgs{Guest: cluster.UUID(2), All: true, FromRemote: api.FromRemote{Remote: remote}}
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupDelete, copied).Error, "policy nightly copies guest")

		assert.Equal(t, []string{"", ""}, refusals(cluster.UUID(1)))
		assert.Empty(t, s.Backups(cluster.UUID(1)))
		assert.Empty(t, remoteBackups(s, remote, cluster.UUID(1)))
		assert.Len(t, s.Backups(cluster.UUID(2)), 2)
		assert.Len(t, remoteBackups(s, remote, cluster.UUID(2)), 2)
	})
}

func TestDeleteAllLeavesTheChainsOfAnotherCluster(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		remote := t.TempDir()
		withTwoBackups(s, api.BackupPolicySetArgs{CopyTo: &remote})
		s.Must(api.KindBackupCopy, api.BackupCopyArgs{Guest: "vm1", Remote: remote, NewChain: true})
		chains, err := filepath.Glob(remote + "/virtlvm-1/vm1.*/*")
		require.NoError(t, err)
		require.Len(t, chains, 2)
		require.NoError(t, os.WriteFile(chains[0]+"/owner.0001.0123456789abcdef", []byte("taken over\n"), 0o600))
		deleteVM1(s)

		all := api.BackupDeleteArgs{Guest: "vm1", All: true, FromRemote: api.FromRemote{Remote: remote}}
		assert.Regexp(t, "backups removed: 1, kept: 0.*chains of another cluster, which stay: 1", s.Must(api.KindBackupDelete, all).Outcome)
		assert.Len(t, remoteBackups(s, remote, "vm1"), 2)
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupDelete, all).Error, "no chain of guest vm1 that belongs to this cluster")
		assert.Len(t, s.Backups("vm1"), 2)
	})
}

func TestPolicyPrunesNothingWhileTheClocksDiffer(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		withTwoBackups(s, api.BackupPolicySetArgs{Daily: new(2)})
		s.B.Skew.Set(-365 * oneDay)
		s.After(365 * oneDay)
		assert.Len(t, s.Backups("vm1"), 3)
		assert.Contains(t, s.Status()["vm1"].Problem, "the clocks of")

		s.B.Skew.Set(0)
		s.After(oneDay)
		assert.Len(t, s.Backups("vm1"), 2)
		assert.Equal(t, api.BackupOK, s.Status()["vm1"].State)
	})
}

func TestALoneHostPrunesNothingForAJumpOfItsClock(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		remote := t.TempDir()
		s.AddGuest(1)
		s.SetPolicy(api.BackupPolicySetArgs{Monthly: new(2), CopyTo: &remote, ChainDays: new(1), Verify: api.Never})
		s.After(oneDay)
		s.After(31 * oneDay)
		january := s.Backups("vm1")[0].ID

		s.Fail("kvm-b")
		s.After(365 * oneDay)
		require.Len(t, s.Backups("vm1"), 3)
		require.Len(t, remoteBackups(s, remote, "vm1"), 3)

		s.RecoverHost(s.B)
		s.After(oneDay)
		for _, b := range append(s.Backups("vm1"), remoteBackups(s, remote, "vm1")...) {
			assert.NotEqual(t, january, b.ID, "the second host has confirmed the jump")
		}
	})
}

func TestSpaceIsKnownAndRaisesAnAlarmWhileRunsStillFit(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		withTwoBackups(s, api.BackupPolicySetArgs{})
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1"})
		deleteVM1(s)
		ofVM1 := s.Backups("vm1")
		ofVM2 := s.Backups("vm2")
		require.NoError(t, os.Mkdir(s.Dir+"/#recycle", 0)) // as on a file server; only root can read it
		space := s.B.Node().BackupSpace()
		query := func() api.BackupSpace {
			s.Offset.Add(int64(2 * time.Minute))
			all, err := space.Query(ctx)
			require.NoError(t, err)
			require.Len(t, all, 1)
			return all[0]
		}

		got := query()
		nextRun := ofVM2[1].Size
		scheduled := ofVM1[0].Size + ofVM1[1].Size + ofVM2[0].Size + ofVM2[1].Size
		assert.Equal(t, []api.PolicySpace{{Policy: "nightly", Used: scheduled, NextRun: nextRun}}, got.Policies)
		assert.Equal(t, scheduled+ofVM1[2].Size, got.Used)
		require.Len(t, got.Guests, 2)
		assert.Equal(t, 3, got.Guests[0].Backups)
		assert.NotZero(t, got.Guests[0].Deleted)
		assert.Positive(t, got.Free)

		measure := space.Measure
		var free int64
		var failure error
		space.Measure = func(ctx context.Context, p backups.Place, d policy.Document) (api.DirectorySpace, []api.Backup, error) {
			dir, listed, _ := measure(ctx, p, d)
			dir.Free = free
			return dir, listed, failure
		}
		const alarm = "has room for fewer than three runs"
		free = 2 * nextRun
		assert.True(t, query().Low)
		assert.Contains(t, healthProblems(s), alarm)
		free = 3 * nextRun
		failure = os.ErrDeadlineExceeded
		assert.NotEmpty(t, query().Problem)
		assert.Contains(t, healthProblems(s), alarm, "an outage ends no alarm")
		failure = nil
		assert.False(t, query().Low)
		assert.NotContains(t, healthProblems(s), alarm)
	})
}
