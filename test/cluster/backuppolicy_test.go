package cluster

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
	"virtlvm/test/cluster/suite"
)

const oneDay = 24 * time.Hour

// As in restic, the oldest backup stays while a rule has periods left.
func TestPolicyYear(t *testing.T) {
	suite.Sweep(t)
	days, want := 365, "01-01 07-31 08-31 09-30 10-31 11-30 12-12 12-19 12-26 12-29 12-30 12-31"
	if suite.Sampled(t) {
		days, want = 12, "01-01 01-03 01-10 01-11 01-12"
	}
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		berlin, _ := time.LoadLocation("Europe/Berlin")
		s.setClock(time.Date(2027, 1, 1, 0, 0, 0, 0, berlin))
		s.addGuest(1)
		s.must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		s.setPolicy(api.BackupPolicySetArgs{Schedule: "02:30", TimeZone: berlin.String(), Verify: "weekly", Daily: new(3), Weekly: new(4), Monthly: new(6), Yearly: new(2)})
		here, there := s.a, s.b
		s.startOn(here)
		disk, contents := make([]byte, 1<<20), map[string][]byte{}
		for day := range days {
			offset := day % 7 * admin.BlockSize
			s.Write(here.Name, "vm1", "vda", int64(offset), byte(day))
			copy(disk[offset:], bytes.Repeat([]byte{byte(day)}, admin.BlockSize))
			s.setClock(time.Date(2027, 1, 1+day, 3, 30, 0, 0, berlin))
			contents[s.now().In(berlin).Format("01-02")] = slices.Clone(disk)
			switch day % 20 {
			case 2, 13:
				s.must(api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: there.Name})
				here, there = there, here
			case 4: // the host dies after the backup, but before it has stored the result
				here.Node().Backups().Pass(ctx)
				here.Node().Backups().Wait()
				fallthrough
			case 8:
				s.Fail(here.Name)
				here, there = there, here
				s.startOn(here)
			case 6, 10:
				s.recover(there)
			}
			s.after(0)
			status := s.status()["vm1"]
			require.Equal(t, api.BackupOK, status.State, "day %d: %+v", day, status)
			require.WithinDuration(t, s.now(), status.LastSuccess, time.Hour)
		}
		assert.WithinDuration(t, s.now(), s.status()["vm1"].LastVerified, 7*oneDay)
		var kept []string
		for _, b := range s.backups("vm1") {
			kept = append(kept, b.Created.In(berlin).Format("01-02"))
			restored := s.restore(api.BackupRestoreArgs{Backup: b.ID, Name: "from" + b.ID})
			assert.True(t, bytes.Equal(contents[kept[len(kept)-1]], s.flatContent(restored.Disks[0].To)), b.ID)
		}
		assert.Equal(t, "["+want+"]", fmt.Sprint(kept))
	})
}

func TestPolicyRunsOnce(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.startOn(s.a)
		s.setPolicy(api.BackupPolicySetArgs{Verify: api.Never})
		assert.Equal(t, api.BackupPending, s.status()["vm1"].State)
		for i, step := range []struct {
			jump time.Duration
			want int
		}{{11 * time.Hour, 0}, {time.Hour, 1}, {-2 * time.Hour, 1}, {3 * time.Hour, 1}, {900 * oneDay, 2}, {-890 * oneDay, 3}, {time.Hour, 3}} {
			s.after(step.jump)
			require.Len(t, s.backups("vm1"), step.want, "step %d", i)
		}

		// Both hosts find the run due, because the guest migrates before its result is stored.
		s.offset.Add(int64(oneDay))
		s.a.Node().Backups().Pass(ctx)
		s.a.Node().Backups().Wait()
		s.must(api.KindGuestMigrate, migrateArgs)
		s.newScheduler(s.a)
		s.b.Node().Backups().Pass(ctx)
		s.b.Node().Backups().Wait()
		s.after(0)
		assert.Len(t, s.backups("vm1"), 4)
		assert.Equal(t, api.BackupOK, s.status()["vm1"].State)
	})
}

func TestPolicyFollowsGuests(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.addGuest(20)
		assert.Contains(t, s.setPolicy(api.BackupPolicySetArgs{Guests: []string{"vm1", "vm2*", "typo"}, Except: &[]string{"vm20"}}), "no guest typo")
		s.addGuest(21)
		s.after(oneDay)
		assert.Equal(t, api.BackupNoPolicy, s.status()["vm20"].State)
		assert.Len(t, s.backups(""), 2)

		s.must(api.KindGuestRename, api.GuestRenameArgs{Guest: "vm1", Name: "new"})
		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "vm21"})
		s.after(oneDay)
		assert.Equal(t, []string{"new", "vm20"}, sortedKeys(s.status()))
		assert.Equal(t, api.BackupIncremental, s.backups("new")[1].Type)
		assert.Len(t, s.backups("vm21"), 1)
		assert.NotContains(t, fmt.Sprint(s.b.Engine().Reporter.Health.Problems()), "backup")

		record := "vg_san/" + model.RecordLV(model.ClusterRecord)
		assert.Contains(t, s.Submit("kvm-b", api.KindVolumeDelete, api.DeleteArgs{Volume: record}).Error, "backup policies")
		s.must(api.KindBackupPolicyDelete, deleteNightly)
		assert.False(t, s.exists(record))
	})
}

func TestPolicyProblemsAreReported(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		reported := func(state, text string) {
			t.Helper()
			assert.Equal(t, state, s.status()["vm1"].State)
			assert.Contains(t, fmt.Sprint(s.b.Engine().Reporter.Health.Problems()), text)
		}
		s.addGuest(1)
		s.startOn(s.a)
		s.setPolicy(api.BackupPolicySetArgs{Verify: "weekly", Last: new(9)})
		require.NoError(t, os.Remove(s.dir))
		s.after(12 * time.Hour)
		reported(api.BackupFailed, "does not exist on kvm-a")
		require.NoError(t, os.Mkdir(s.dir, 0o700))
		s.after(2 * time.Minute)
		reported(api.BackupOK, "[]")

		image := s.backups("vm1")[0].Disks[0].File
		backupfixture.Flip(t, image)
		require.NoError(t, os.Chtimes(image, time.Time{}, time.Unix(1, 0)))
		s.after(2 * oneDay)
		reported(api.BackupFailed, "checksum does not match")
		s.setPolicy(api.BackupPolicySetArgs{Last: new(1)})
		s.after(oneDay)
		reported(api.BackupOK, "[]") // a full backup has replaced the damaged chain

		s.Fail("kvm-a")
		s.after(oneDay + 7*time.Hour)
		reported(api.BackupOverdue, "overdue")
		s.recover(s.a)
		s.startOn(s.a)
		s.a.release.Set(secondRelease)
		s.after(0)
		reported(api.BackupFailed, "upgrade that host")
	})
}

func TestPolicyLimitsParallelRuns(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		for n := 1; n <= 3; n++ {
			s.addGuest(n)
			require.NoError(t, s.a.Virt.Start(ctx, fmt.Sprint("vm", n)))
		}
		s.setPolicy(api.BackupPolicySetArgs{})
		var started atomic.Int32
		share := make(chan struct{}) // it hangs
		s.jobs["kvm-a"].Gate = func(string, int) { started.Add(1); <-share }
		s.offset.Add(int64(oneDay))
		for range 2 {
			s.newScheduler(s.a).Pass(ctx)
			time.Sleep(5 * time.Second)
		}
		assert.EqualValues(t, 2, started.Load())
		assert.Equal(t, api.BackupOverdue, s.status()["vm1"].State)
		close(share)
		s.after(0)
		assert.Len(t, s.backups(""), 3)
	})
}

func TestPolicySetRefuses(t *testing.T) {
	suite.Ordinary(t)
	r, dir := newRig(t), t.TempDir()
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
		r.rejects(api.KindBackupPolicySet, a, message)
	}
	r.rejects(api.KindBackupPolicyDelete, deleteNightly, "does not exist")
	r.rejects(api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: dir, Scheduled: &api.ScheduledBackup{UUID: UUID(1), Mount: dir}}, "nothing is mounted")
	_, err := r.kind(r.a, api.KindBackupPolicySet).Plan(command.WithRoot(ctx, false), []byte(`{"name":"a"}`))
	require.ErrorContains(t, err, "root")
}

func TestPolicySetCrashes(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(*rig) {}, func(t *testing.T, r *rig) {
		v := r.mustAsk(r.a, api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Dir: t.TempDir()}).end()
		require.Equal(t, done, v.Outcome, v.Reason)
		d, err := r.deps(r.b.Daemon(), &killer{}).Policies().Read(ctx)
		require.NoError(t, err)
		assert.Contains(t, d.Policies, "nightly")
		r.released(r.a)
	})
}
