package cluster

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/backupfixture"
	"virtlvm/test/cluster/suite"
)

// accounts runs cluster.restore, which may fail, and returns the state and backup of each guest by UUID.
func (s *backupSim) accounts(a api.ClusterRestoreArgs) (map[string]string, api.Command) {
	s.t.Helper()
	c := s.Submit("kvm-a", api.KindClusterRestore, a)
	var r api.ClusterRestoreResult
	require.NoError(s.t, json.Unmarshal(c.Answer, &r), c.Error)
	all := map[string]string{}
	for _, g := range r.Guests {
		all[g.UUID] = strings.TrimSpace(g.State + " " + g.Backup)
		assert.Equal(s.t, g.Backup == "", g.Time.IsZero())
	}
	return all, c
}

// saveGuest backs up a guest a little later, and returns the ID.
func (s *backupSim) saveGuest(guest string) string {
	time.Sleep(2 * time.Second)
	var b api.Backup
	require.NoError(s.t, json.Unmarshal(s.must(api.KindBackupCreate, api.BackupCreateArgs{Guest: guest, Dir: s.dir}).Answer, &b))
	return b.ID
}

func (s *backupSim) loseGuests(names ...string) {
	for _, name := range names {
		s.must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: name})
	}
}

func TestClusterRestoreInStagesAccountsForEveryGuest(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		for n := range 4 {
			s.addGuest(n + 1)
		}
		s.saveGuest("vm4")
		s.loseGuests("vm4")
		urgent, other := s.saveGuest("vm1"), s.saveGuest("vm2")
		s.loseGuests("vm1", "vm2", "vm3")
		got, _ := s.accounts(api.ClusterRestoreArgs{From: s.dir, Except: []string{"vm2"}})
		assert.Equal(t, map[string]string{UUID(1): "restored " + urgent, UUID(2): "skipped", UUID(3): "missing", UUID(4): "deleted"}, got)
		s.saveGuest("vm1")
		got, _ = s.accounts(api.ClusterRestoreArgs{From: s.dir})
		assert.Equal(t, map[string]string{
			UUID(1): "present " + urgent, UUID(2): "restored " + other, UUID(3): "missing", UUID(4): "deleted",
		}, got)
	})
}

func TestClusterRestoreDoesNotStartLaterData(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		s.addGuest(1)
		s.startOn(s.a)
		s.saveGuest("vm1")
		clean := s.now()
		attacked := s.saveGuest("vm1")
		s.must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
		s.loseGuests("vm1")
		s.restoreCluster(api.ClusterRestoreArgs{From: s.dir})
		_, c := s.accounts(api.ClusterRestoreArgs{From: s.dir, AsOf: clean, Start: true})
		assert.Regexp(t, "started: 0.*it was not started, because it has the later backup "+attacked, c.Error)
	})
}

func TestClusterRestoreFallsBackInARemote(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		remote := t.TempDir()
		s.addGuest(1)
		var ids []string
		for range 3 {
			ids = append(ids, s.saveGuest("vm1"))
			s.must(api.KindBackupCopy, api.BackupCopyArgs{Guest: "vm1", Dir: s.dir, Remote: remote})
		}
		s.loseGuests("vm1")
		require.NoError(t, os.Remove(lastCopy(t, remote, ids[2]+"*.qcow2")))
		backupfixture.Flip(t, lastCopy(t, remote, ids[1]+"*.sums"))
		for _, want := range []string{"missing", "restored " + ids[0]} { // the first attempt finds the damage
			got, _ := s.accounts(api.ClusterRestoreArgs{From: remote})
			assert.Equal(t, want, got[UUID(1)])
		}
	})
}

func TestClusterRestoreDoesNotTakeARenamedGuestForDeleted(t *testing.T) {
	suite.Ordinary(t)
	withBackupSim(t, func(t *testing.T, s *backupSim) {
		remote := t.TempDir()
		rename := func(guest, name string) { s.must(api.KindGuestRename, api.GuestRenameArgs{Guest: guest, Name: name}) }
		var ids []string
		for n, guest := range []string{"vm1", "vm2"} {
			s.addGuest(n + 1)
			rename(guest, "db")
			ids = append(ids, s.saveGuest("db"))
			s.must(api.KindBackupCopy, api.BackupCopyArgs{Guest: "db", Dir: s.dir, Remote: remote})
			rename("db", guest)
		}
		s.loseGuests("vm1", "vm2")
		got, c := s.accounts(api.ClusterRestoreArgs{From: remote})
		assert.Equal(t, map[string]string{UUID(1): "missing", UUID(2): "restored " + ids[1]}, got)
		assert.Contains(t, c.Error, "had the same name")
		rename("db", "vm2")
		got, _ = s.accounts(api.ClusterRestoreArgs{From: remote})
		assert.Equal(t, map[string]string{UUID(1): "restored " + ids[0], UUID(2): "present " + ids[1]}, got)
	})
}
