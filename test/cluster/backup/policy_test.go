package backup

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/admin"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const oneDay = 24 * time.Hour

// As in restic, the oldest backup stays while a rule has periods left.
func TestPolicyYear(t *testing.T) {
	suite.Sweep(t)
	days, want := 365, "01-01 07-31 08-31 09-30 10-31 11-30 12-12 12-19 12-26 12-29 12-30 12-31"
	if suite.Sampled() {
		days, want = 12, "01-01 01-03 01-10 01-11 01-12"
	}
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		berlin, _ := time.LoadLocation("Europe/Berlin")
		s.SetClock(time.Date(2027, 1, 1, 0, 0, 0, 0, berlin))
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.SetPolicy(api.BackupPolicySetArgs{
			Schedule: "02:30", TimeZone: berlin.String(), Verify: "weekly", Daily: new(3), Weekly: new(4), Monthly: new(6), Yearly: new(2),
		})
		here, there := s.A, s.B
		s.StartOn(here)
		disk, contents := make([]byte, 1<<20), map[string][]byte{}
		for day := range days {
			offset := day % 7 * admin.BlockSize
			s.Write(here.Name, "vm1", "vda", int64(offset), byte(day))
			copy(disk[offset:], bytes.Repeat([]byte{byte(day)}, admin.BlockSize))
			s.SetClock(time.Date(2027, 1, 1+day, 3, 30, 0, 0, berlin))
			contents[s.Now().In(berlin).Format("01-02")] = slices.Clone(disk)
			switch day % 20 {
			case 2, 13:
				s.Must(api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: there.Name})
				here, there = there, here
			case 4: // the host dies after the backup, but before it has stored the result
				here.Node().Backups().Pass(ctx)
				here.Node().Backups().Wait()
				fallthrough
			case 8:
				s.Fail(here.Name)
				here, there = there, here
				s.StartOn(here)
			case 6, 10:
				s.RecoverHost(there)
			}
			s.After(0)
			status := s.Status()["vm1"]
			require.Equal(t, api.BackupOK, status.State, "day %d: %+v", day, status)
			require.WithinDuration(t, s.Now(), status.LastSuccess, time.Hour)
		}
		assert.WithinDuration(t, s.Now(), s.Status()["vm1"].LastVerified, 7*oneDay)
		var kept []string
		for _, b := range s.Backups("vm1") {
			kept = append(kept, b.Created.In(berlin).Format("01-02"))
			restored := s.Restore(api.BackupRestoreArgs{Backup: b.ID, Name: "from" + b.ID})
			assert.True(t, bytes.Equal(contents[kept[len(kept)-1]], s.FlatContent(restored.Disks[0].To)), b.ID)
		}
		assert.Equal(t, "["+want+"]", fmt.Sprint(kept))
	})
}

func TestPolicyRunsOnce(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.StartOn(s.A)
		s.SetPolicy(api.BackupPolicySetArgs{Verify: api.Never})
		assert.Equal(t, api.BackupPending, s.Status()["vm1"].State)
		for i, step := range []struct {
			jump time.Duration
			want int
		}{{11 * time.Hour, 0}, {time.Hour, 1}, {-2 * time.Hour, 1}, {3 * time.Hour, 1}, {900 * oneDay, 2}, {-890 * oneDay, 3}, {time.Hour, 3}} {
			s.After(step.jump)
			require.Len(t, s.Backups("vm1"), step.want, "step %d", i)
		}

		// Both hosts find the run due, because the guest migrates before its result is stored.
		s.Offset.Add(int64(oneDay))
		s.A.Node().Backups().Pass(ctx)
		s.A.Node().Backups().Wait()
		s.Must(api.KindGuestMigrate, rig.MigrateArgs)
		s.NewScheduler(s.A)
		s.B.Node().Backups().Pass(ctx)
		s.B.Node().Backups().Wait()
		s.After(0)
		assert.Len(t, s.Backups("vm1"), 4)
		assert.Equal(t, api.BackupOK, s.Status()["vm1"].State)
	})
}

func TestPolicyFollowsGuests(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.AddGuest(20)
		assert.Contains(t, s.SetPolicy(api.BackupPolicySetArgs{Guests: []string{"vm1", "vm2*", "typo"}, Except: &[]string{"vm20"}}),
			"no guest typo")
		s.AddGuest(21)
		s.After(oneDay)
		assert.Equal(t, api.BackupNoPolicy, s.Status()["vm20"].State)
		assert.Len(t, s.Backups(""), 2)

		s.Must(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "new"})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm21"})
		s.After(oneDay)
		assert.Equal(t, []string{"new", "vm20"}, cluster.SortedKeys(s.Status()))
		assert.Equal(t, api.BackupIncremental, s.Backups("new")[1].Type)
		assert.Len(t, s.Backups("vm21"), 1)
		assert.NotContains(t, fmt.Sprint(s.B.Engine().Reporter.Health.Problems()), "backup")

		record := "vg_san/" + model.RecordLV(model.ClusterRecord)
		assert.Contains(t, s.Submit("kvm-b", api.KindVolumeDelete, api.DeleteArgs{Volume: record}).Error, "backup policies")
		s.Must(api.KindBackupPolicyDelete, rig.DeleteNightly)
		assert.True(t, s.Exists(record), "it marks the backup of vm21")
		s.Must(api.KindBackupDelete, api.BackupDeleteArgs{Guest: cluster.UUID(21), Dir: s.Dir, All: true})
		assert.False(t, s.Exists(record))
	})
}

func TestPolicyProblemsAreReported(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		reported := func(state, text string) {
			t.Helper()
			assert.Equal(t, state, s.Status()["vm1"].State)
			assert.Contains(t, fmt.Sprint(s.B.Engine().Reporter.Health.Problems()), text)
		}
		s.AddGuest(1)
		s.StartOn(s.A)
		s.SetPolicy(api.BackupPolicySetArgs{Verify: "weekly", Last: new(9)})
		require.NoError(t, os.Remove(s.Dir))
		s.After(12 * time.Hour)
		reported(api.BackupFailed, "does not exist on kvm-a")
		logged, err := s.A.Node().History.Find(api.LogFilter{AuditFilter: api.AuditFilter{Guest: "vm1", Limit: 1}}, api.LogBackupFailed)
		require.NoError(t, err)
		assert.Regexp(t, "backup.create of vm1 for the policy .* has failed: .*does not exist on kvm-a", fmt.Sprint(logged))
		require.NoError(t, os.Mkdir(s.Dir, 0o700))
		s.After(2 * time.Minute)
		reported(api.BackupOK, "[]")

		image := s.Backups("vm1")[0].Disks[0].File
		backupfixture.Flip(t, image)
		require.NoError(t, os.Chtimes(image, time.Time{}, time.Unix(1, 0)))
		s.After(2 * oneDay)
		reported(api.BackupFailed, "checksum does not match")
		s.SetPolicy(api.BackupPolicySetArgs{Last: new(1)})
		s.After(oneDay)
		reported(api.BackupOK, "[]") // a full backup has replaced the damaged chain

		s.Fail("kvm-a")
		s.After(oneDay + 7*time.Hour)
		reported(api.BackupOverdue, "overdue")
	})
}

func TestPolicyLimitsParallelRuns(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for n := 1; n <= 3; n++ {
			s.AddGuest(n)
			require.NoError(t, s.A.Virt.Start(ctx, fmt.Sprint("vm", n)))
		}
		s.SetPolicy(api.BackupPolicySetArgs{})
		var started atomic.Int32
		share := make(chan struct{}) // it hangs
		s.Jobs["kvm-a"].Gate = func(string, int) { started.Add(1); <-share }
		s.Offset.Add(int64(oneDay))
		for range 2 {
			s.NewScheduler(s.A).Pass(ctx)
			time.Sleep(5 * time.Second)
		}
		assert.EqualValues(t, 2, started.Load())
		assert.Equal(t, api.BackupOverdue, s.Status()["vm1"].State)
		close(share)
		s.After(0)
		assert.Len(t, s.Backups(""), 3)
	})
}

func TestPolicySetRefuses(t *testing.T) {
	suite.Ordinary(t)
	r, dir := rig.New(t), t.TempDir()
	for message, a := range map[string]api.BackupPolicySetArgs{
		"invalid policy name":   {Name: "a b", Dir: dir},
		"with --dir":            {Name: "a"},
		"create or mount it":    {Name: "a", Dir: dir + "/none"},
		"invalid schedule":      {Name: "a", Dir: dir, Schedule: "0 2 * * *"},
		"no run in the future":  {Name: "a", Dir: dir, Verify: "1999-01-01"},
		"invalid guest pattern": {Name: "a", Dir: dir, Guests: []string{"web["}},
		"unknown time zone":     {Name: "a", Dir: dir, TimeZone: "Berlin"},
		"--keep-daily":          {Name: "a", Dir: dir, Daily: new(-2)},
		"parallel":              {Name: "a", Dir: dir, Parallel: new(0)},
	} {
		r.Rejects(api.KindBackupPolicySet, a, message)
	}
	r.Rejects(api.KindBackupPolicyDelete, rig.DeleteNightly, "does not exist")
	r.Rejects(api.KindBackupCreate, api.BackupCreateArgs{
		Guest: "vm1", Dir: dir, Scheduled: &api.ScheduledBackup{UUID: cluster.UUID(1), Mount: dir},
	}, "nothing is mounted")
	_, err := r.Kind(r.A, api.KindBackupPolicySet).Plan(command.WithRoot(ctx, false), []byte(`{"name":"a"}`))
	require.ErrorContains(t, err, "root")
}

func TestPolicySetCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Dir: t.TempDir()}).End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		d, err := r.Deps(r.B.Daemon(), &rig.Killer{}).Policies().Read(ctx)
		require.NoError(t, err)
		assert.Contains(t, d.Policies, "nightly")
		r.Released(r.A)
	})
}
