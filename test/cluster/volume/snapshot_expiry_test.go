package volume

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/service/expire"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const week = 7 * 24 * 3600

func expiring(s *rig.BackupSim, name string, seconds int64) {
	s.Must(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: name, ExpiresIn: seconds})
}

func snapshotNames(s *rig.BackupSim) (names []string) {
	for _, snap := range s.ListedSnapshots(s.Live()[0]) {
		names = append(names, snap.Name)
	}
	return names
}

func deletionsOf(t *testing.T, hosts ...*cluster.Host) (n int) {
	for _, h := range hosts {
		all, err := h.Node().Commands().List(t.Context(), api.CommandFilter{Limit: 1000, Submitted: true})
		require.NoError(t, err)
		for _, c := range all {
			if c.Kind == api.KindSnapshotDelete && c.Executor == h.Name {
				n++
			}
		}
	}
	return n
}

func TestSnapshotExpiresOnceOnTheHostThatHasTheGuest(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.StartOn(s.A)
		expiring(s, "patch", week)
		expiring(s, "kept", 0)
		assert.WithinDuration(t, s.Now().Add(7*api.Day), s.ListedSnapshots(s.B)[0].Expires, time.Minute)
		assert.Zero(t, s.ListedSnapshots(s.B)[1].Expires)
		s.Must(api.KindGuestMigrate, rig.MigrateArgs)

		s.Offset.Add(int64(6 * api.Day))
		s.DeleteExpired()
		assert.Equal(t, []string{"patch", "kept"}, snapshotNames(s))
		early := s.Submit("kvm-a", api.KindSnapshotDelete, api.SnapshotDeleteArgs{Guest: "vm1", Name: "patch", Expired: true})
		assert.Contains(t, early.Error, "has not expired")

		s.Offset.Add(int64(2 * api.Day))
		s.DeleteExpired()
		s.DeleteExpired()
		assert.Equal(t, []string{"kept"}, snapshotNames(s))
		assert.Equal(t, 1, deletionsOf(t, s.B))
		assert.Zero(t, deletionsOf(t, s.A))
		stored, err := s.A.Node().Deps().Records().Read(t.Context(), cluster.UUID(1), "")
		require.NoError(t, err)
		assert.NotContains(t, stored.Sections, model.SectionSnapshotExpiry.Name)
	})
}

func TestSnapshotOfAStoppedGuestExpiresOnce(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		expiring(s, "patch", week)
		s.Offset.Add(int64(8 * api.Day))
		s.DeleteExpired()
		assert.Empty(t, snapshotNames(s))
		assert.Equal(t, 1, deletionsOf(t, s.A, s.B))
	})
}

func TestWrongClockExpiresNoSnapshot(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.StartOn(s.A)
		expiring(s, "patch", week)
		old := api.SnapshotPruneArgs{Guest: "vm1", OlderThan: week}

		s.Offset.Add(int64(30 * api.Day))
		s.B.Skew.Set(-30 * api.Day)
		s.DeleteExpired()
		assert.Contains(t, s.Submit("kvm-a", api.KindSnapshotPrune, old).Error, "the clocks of kvm-a and kvm-b differ")
		assert.Equal(t, []string{"patch"}, snapshotNames(s), "the hosts disagree")

		s.B.Skew.Set(0)
		s.Fail("kvm-b")
		s.DeleteExpired()
		assert.Contains(t, s.Must(api.KindSnapshotPrune, old).Outcome, "no second host confirms")
		assert.Equal(t, []string{"patch"}, snapshotNames(s), "nobody confirms the jump")

		s.RecoverHost(s.B)
		s.DeleteExpired()
		assert.Empty(t, snapshotNames(s))
	})
}

// Release 0.6.0 deletes a snapshot without its expiry, and can then create another with that name.
func TestExpiryDoesNotPassToALaterSnapshotWithTheName(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		expiring(s, "patch", week)
		records := s.A.Node().Deps().Records()
		first, err := records.Read(t.Context(), cluster.UUID(1), "")
		require.NoError(t, err)
		earlier := s.ListedSnapshots(s.A)[0]
		s.Must(api.KindSnapshotDelete, rig.SnapshotOfVM1("patch"))
		expiring(s, "patch", 0)

		left, err := record.SnapshotExpiries.Read(first)
		require.NoError(t, err)
		owner := activation.Owner{Key: "earlier-release"}
		writer, err := records.Open(t.Context(), owner, cluster.UUID(1), "vm1", "")
		require.NoError(t, err)
		require.NoError(t, record.SnapshotExpiries.Save(t.Context(), writer, left))
		require.NoError(t, s.A.Node().Deps().Engine.ReleaseHolds(t.Context(), owner.Key))

		s.Offset.Add(int64(8 * api.Day))
		s.DeleteExpired()
		late := api.SnapshotDeleteArgs{Guest: "vm1", Name: "patch", Created: earlier.Created.Add(-1)}
		assert.Contains(t, s.Submit("kvm-a", api.KindSnapshotDelete, late).Error, "created at another time")
		assert.Equal(t, []string{"patch"}, snapshotNames(s))
	})
}

func TestExpiryWaitsForAReaderAndThenRaisesAnAlarm(t *testing.T) {
	suite.Ordinary(t)
	t.Run("beside the running guest", func(t *testing.T) {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			s.AddGuest(1)
			expiring(s, "patch", week)
			s.StartOn(s.A)
			expireBesideReader(t, s, s.A)
		})
	})
	t.Run("on another host", func(t *testing.T) {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			s.AddGuest(1)
			expiring(s, "patch", week)
			expireBesideReader(t, s, s.B)
		})
	})
}

// expireBesideReader has kvm-a expire the snapshot of vm1 while a host holds its layer, as a clone does.
func expireBesideReader(t *testing.T, s *rig.BackupSim, reader *cluster.Host) {
	engine := reader.Node().Deps().Engine
	clone := activation.Owner{Key: "clone"}
	leave, _ := reader.Node().Commands().Adopt(t.Context(), clone.Key)
	_, err := engine.Acquire(t.Context(), clone, "vg_san/vm1", model.RoleBacking)
	require.NoError(t, err)

	var later time.Duration
	expirer := s.A.Node().Expirer()
	uptime := expirer.Clock.Uptime
	expirer.Clock.Uptime = func() time.Duration { return uptime() + later }
	problems := func() string { return fmt.Sprint(s.A.Engine().Reporter.Health.Problems()) }
	s.Offset.Add(int64(8 * api.Day))
	expirer.Pass(t.Context())
	require.Len(t, s.ListedSnapshots(s.A), 1)
	assert.Empty(t, s.ListedSnapshots(s.A)[0].Problem, "no deletion is left unfinished")
	assert.NotContains(t, problems(), "expired")
	later += expire.Patience
	expirer.Pass(t.Context())
	assert.Contains(t, problems(), "the expired snapshots of guest vm1 cannot be deleted")

	require.NoError(t, engine.ReleaseHolds(t.Context(), clone.Key))
	leave()
	later += expire.Patience
	expirer.Pass(t.Context())
	assert.Empty(t, snapshotNames(s))
	assert.NotContains(t, problems(), "expired")
}

func TestExpirySparesWhatUndoingARestoreNeeds(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir})
		expiring(s, "patch", week)
		s.Restore(api.BackupRestoreArgs{})
		s.Offset.Add(int64(8 * api.Day))
		s.DeleteExpired()
		pruned := s.Must(api.KindSnapshotPrune, api.SnapshotPruneArgs{Guest: "vm1", OlderThan: week})
		assert.Contains(t, pruned.Outcome, "detached or replaced")
		byAge := api.SnapshotDeleteArgs{Guest: "vm1", Name: "patch", Created: s.ListedSnapshots(s.A)[0].Created}
		assert.Contains(t, s.Submit("kvm-a", api.KindSnapshotDelete, byAge).Error, "detached or replaced")
		assert.Equal(t, []string{"patch"}, snapshotNames(s))
	})
}

func TestPruneDeletesOnlyTheOldSnapshots(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.StartOn(s.B)
		expiring(s, "january", 0)
		expiring(s, "audit", 52*week)
		expiring(s, "february", 0)
		s.Offset.Add(int64(8 * api.Day))
		expiring(s, "today", 0)

		for _, seconds := range []int64{0, -1, 1 << 62} {
			refused := s.Submit("kvm-a", api.KindSnapshotPrune, api.SnapshotPruneArgs{Guest: "vm1", OlderThan: seconds})
			assert.Contains(t, refused.Error, "invalid age")
		}
		refused := s.Submit("kvm-a", api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", ExpiresIn: -1})
		assert.Contains(t, refused.Error, "invalid time until the expiry")

		old := api.SnapshotPruneArgs{Guest: "vm1", OlderThan: week}
		plan, err := s.Plan("kvm-a", api.KindSnapshotPrune, old)
		require.NoError(t, err)
		assert.Len(t, plan.Losses, 2)
		for _, want := range [][]string{{"january", "february"}, {}} {
			c := s.Must(api.KindSnapshotPrune, old)
			var result api.SnapshotPruneResult
			require.NoError(t, json.Unmarshal(c.Answer, &result))
			assert.Equal(t, want, result.Deleted)
			assert.Contains(t, c.Outcome, `snapshot "audit" stays, because it expires only at`)
		}
		assert.Equal(t, []string{"audit", "today"}, snapshotNames(s))
	})
}

func TestAlarmAboutOldSnapshotsNamesTheirDeletion(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		expiring(s, "forgotten", 0)
		expiring(s, "audit", 52*week)
		s.Offset.Add(int64(15 * api.Day))
		time.Sleep(3 * time.Minute)

		alarms, _ := s.A.Node().Monitored()
		i := slices.IndexFunc(alarms, func(a api.Alarm) bool { return a.Key == "snapshot/vm1" })
		require.GreaterOrEqual(t, i, 0, alarms)
		assert.Equal(t, []string{"forgotten"}, alarms[i].Causes[alarm.OldSnapshot.Cause])
		assert.Contains(t, alarms[i].Remedy, "'virtlvm snapshot delete vm1 --older-than 14d'")
	})
}
