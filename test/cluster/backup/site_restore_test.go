package backup

import (
	"encoding/json"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// accounts runs cluster.restore, which may fail, and returns the state and backup of each guest by UUID.
func accounts(s *rig.BackupSim, a api.ClusterRestoreArgs) (map[string]string, api.Command) {
	s.T.Helper()
	c := s.Submit("kvm-a", api.KindClusterRestore, a)
	var r api.ClusterRestoreResult
	require.NoError(s.T, json.Unmarshal(c.Answer, &r), c.Error)
	all := map[string]string{}
	for _, g := range r.Guests {
		all[g.UUID] = strings.TrimSpace(g.State + " " + g.Backup)
		assert.Equal(s.T, g.Backup == "", g.Time.IsZero())
	}
	return all, c
}

// saveGuest backs up a guest a little later, and returns the ID.
func saveGuest(s *rig.BackupSim, guest string) string {
	time.Sleep(2 * time.Second)
	var b api.Backup
	require.NoError(s.T, json.Unmarshal(s.Must(api.KindBackupCreate, api.BackupCreateArgs{Guest: guest, Dir: s.Dir}).Answer, &b))
	return b.ID
}

func loseGuests(s *rig.BackupSim, names ...string) {
	for _, name := range names {
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: name})
	}
}

func TestClusterRestoreInStagesAccountsForEveryGuest(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for n := range 4 {
			s.AddGuest(n + 1)
		}
		saveGuest(s, "vm4")
		loseGuests(s, "vm4")
		urgent, other := saveGuest(s, "vm1"), saveGuest(s, "vm2")
		loseGuests(s, "vm1", "vm2", "vm3")
		got, _ := accounts(s, api.ClusterRestoreArgs{From: s.Dir, Except: []string{"vm2"}})
		assert.Equal(t, map[string]string{
			cluster.UUID(1): "restored " + urgent, cluster.UUID(2): "skipped", cluster.UUID(3): "missing", cluster.UUID(4): "deleted",
		}, got)
		saveGuest(s, "vm1")
		got, _ = accounts(s, api.ClusterRestoreArgs{From: s.Dir})
		assert.Equal(t, map[string]string{
			cluster.UUID(1): "present " + urgent, cluster.UUID(2): "restored " + other, cluster.UUID(3): "missing", cluster.UUID(4): "deleted",
		}, got)
	})
}

// overtakeClusterRestore restores a guest by itself while it waits for its turn in a cluster restore, and returns both results.
func overtakeClusterRestore(s *rig.BackupSim, a api.ClusterRestoreArgs, guest string) (api.Command, api.BackupRestoreResult) {
	s.T.Helper()
	var slow atomic.Bool
	slow.Store(true)
	for _, jobs := range s.Jobs {
		jobs.Gate = func(string, int) {
			if slow.Load() {
				time.Sleep(5 * time.Minute)
			}
		}
	}
	a.Parallel = 1
	ended := make(chan api.Command, 1)
	go func() { ended <- s.Submit("kvm-a", api.KindClusterRestore, a) }()
	time.Sleep(time.Minute)
	slow.Store(false)

	var urgent api.BackupRestoreResult
	byHand := s.Must(api.KindBackupRestore, api.BackupRestoreArgs{Guest: guest, Dir: s.Dir, ToVG: "vg_san"})
	require.NoError(s.T, json.Unmarshal(byHand.Answer, &urgent))
	return <-ended, urgent
}

func TestClusterRestoreSparesAGuestThatWasRestoredMeanwhile(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for n, guest := range []string{"vm1", "vm2", "vm3"} {
			s.AddGuest(n + 1)
			saveGuest(s, guest)
		}
		loseGuests(s, "vm1", "vm2", "vm3")
		c, urgent := overtakeClusterRestore(s, api.ClusterRestoreArgs{From: s.Dir}, "vm3")
		assert.Contains(t, c.Outcome, "guests restored: 2, started: 0, already present: 1", c.Error)
		var result api.ClusterRestoreResult
		require.NoError(t, json.Unmarshal(c.Answer, &result))
		assert.Equal(t, api.AccountPresent, result.Guests[2].State)
		assert.Contains(t, cluster.HostFile(s.A, "/etc/libvirt/qemu/vm3.xml"), urgent.Disks[0].To)
		_, repeated := accounts(s, api.ClusterRestoreArgs{From: s.Dir})
		assert.Contains(t, repeated.Outcome, "already present: 3")
	})
}

func TestRepeatedClusterRestoreStartsASparedGuest(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for n, guest := range []string{"vm1", "vm2", "vm3"} {
			s.AddGuest(n + 1)
			s.Must(api.KindGuestStart, api.StartArgs{Guest: guest})
			saveGuest(s, guest)
			s.Must(api.KindGuestStop, api.StopArgs{Guest: guest, Force: true})
		}
		loseGuests(s, "vm1", "vm2", "vm3")
		args := api.ClusterRestoreArgs{From: s.Dir, Start: true}

		first, _ := overtakeClusterRestore(s, args, "vm3")
		assert.Regexp(t, "started: 2.*guest.start of vm3 .another command has restored the guest meanwhile.*repeat", first.Error)
		_, repeated := accounts(s, args)
		assert.Contains(t, repeated.Outcome, "guests restored: 0, started: 1", repeated.Error)
	})
}

func TestClusterRestoreLeavesOutADrainedHost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		guests := []string{"vm1", "vm2"}
		for n, guest := range guests {
			s.AddGuest(n + 1)
			saveGuest(s, guest)
		}
		loseGuests(s, guests...)
		s.Must(api.KindHostDrain, api.DrainArgs{Host: "kvm-a"})

		_, c := accounts(s, api.ClusterRestoreArgs{From: s.Dir})
		require.Contains(t, c.Outcome, "guests restored: 2", c.Error)
		for _, guest := range guests {
			assert.Contains(t, cluster.HostFile(s.B, "/etc/libvirt/qemu/"+guest+".xml"), "<name>"+guest+"</name>")
		}
	})
}

func TestOnlyIfLostSparesARunningGuest(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		saveGuest(s, "vm1")
		s.StartOn(s.A)
		c := s.Submit("kvm-b", api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir, OnlyIfLost: true})
		assert.Contains(t, c.Error, "guest vm1 exists, and has lost no disk")
	})
}

func planClusterRestore(s *rig.BackupSim) command.Plan {
	s.T.Helper()
	args, err := json.Marshal(api.ClusterRestoreArgs{From: s.Dir})
	require.NoError(s.T, err)
	plan, err := s.Kind(s.A, api.KindClusterRestore).Plan(command.WithRoot(ctx, true), args)
	require.NoError(s.T, err)
	return plan
}

func TestPlanNamesAGuestThatMayHaveLostStorage(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		guestInTwoVGs(s)
		loseVG(s, "vg_two")
		notice(s)
		s.Cluster.Tamper.Set(func(path string, answer any) (any, error) {
			if strings.HasSuffix(path, "/storage/loss") {
				return nil, api.NewError(api.KindInternal, "cannot list the LUNs")
			}
			return answer, nil
		})
		assert.Contains(t, planClusterRestore(s).Guests[0].Reason, "it may have lost storage")
	})
}

func TestClusterRestoreDoesNotStartLaterData(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.StartOn(s.A)
		saveGuest(s, "vm1")
		clean := s.Now()
		attacked := saveGuest(s, "vm1")
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		loseGuests(s, "vm1")
		restoreCluster(s, api.ClusterRestoreArgs{From: s.Dir})
		_, c := accounts(s, api.ClusterRestoreArgs{From: s.Dir, AsOf: clean, Start: true})
		assert.Regexp(t, "started: 0.*it was not started, because it has the later backup "+attacked, c.Error)
	})
}

func TestClusterRestoreFallsBackInARemote(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		remote := t.TempDir()
		s.AddGuest(1)
		var ids []string
		for range 3 {
			ids = append(ids, saveGuest(s, "vm1"))
			s.Must(api.KindBackupCopy, api.BackupCopyArgs{Guest: "vm1", Dir: s.Dir, Remote: remote})
		}
		loseGuests(s, "vm1")
		require.NoError(t, os.Remove(lastCopy(t, remote, ids[2]+"*.qcow2")))
		backupfixture.Flip(t, lastCopy(t, remote, ids[1]+"*.sums"))
		for _, want := range []string{"missing", "restored " + ids[0]} { // the first attempt finds the damage
			got, _ := accounts(s, api.ClusterRestoreArgs{From: remote})
			assert.Equal(t, want, got[cluster.UUID(1)])
		}
	})
}

func TestClusterRestoreDoesNotTakeARenamedGuestForDeleted(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		remote := t.TempDir()
		rename := func(guest, name string) { s.Must(api.KindGuestRename, api.GuestRenameArgs{Guest: guest, Name: name}) }
		var ids []string
		for n, guest := range []string{"vm1", "vm2"} {
			s.AddGuest(n + 1)
			rename(guest, "db")
			ids = append(ids, saveGuest(s, "db"))
			s.Must(api.KindBackupCopy, api.BackupCopyArgs{Guest: "db", Dir: s.Dir, Remote: remote})
			rename("db", guest)
		}
		loseGuests(s, "vm1", "vm2")
		got, c := accounts(s, api.ClusterRestoreArgs{From: remote})
		assert.Equal(t, map[string]string{cluster.UUID(1): "missing", cluster.UUID(2): "restored " + ids[1]}, got)
		assert.Contains(t, c.Error, "had the same name")
		rename("db", "vm2")
		got, _ = accounts(s, api.ClusterRestoreArgs{From: remote})
		assert.Equal(t, map[string]string{cluster.UUID(1): "restored " + ids[0], cluster.UUID(2): "present " + ids[1]}, got)
	})
}
