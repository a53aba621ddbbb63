package cli

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func TestAgesAndSelectionsReachTheDaemon(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteClusterGuests, guestsToSelect())
	for command, want := range map[string]string{
		"snapshot create web1 patch --expires 7d":            `"name":"patch","expires_in":604800`,
		"snapshot delete web1 --older-than 1w":               `"kind":"snapshot.prune","args":{"guest":"web1","older_than":604800}`,
		"backup policy set nightly --keep-deleted 1d":        `"keep_deleted":86400`,
		"backup policy set nightly --keep-deleted unlimited": `"keep_deleted":0`,
		"backup delete web1 --all --remote far:site":         `{"guest":"web1","all":true,"remote":"far:site"}`,
	} {
		succeed(t, command+" --detach")
		assert.Contains(t, f.lastRequest(), want, command)
	}
	for selected, want := range map[string]string{"--tag web": "web1 ok web2 ok", "web1 db1": "web1 ok db1 ok", "web*": "web1 ok web2 ok"} {
		assert.Equal(t, want, results(succeed(t, "snapshot delete --older-than 7d "+selected)), selected)
	}
}

func TestDeletionOfAllBackupsKeepsAUUID(t *testing.T) {
	const uuid = "00000000-0000-4000-8000-000000000001"
	f := newFakeCluster(t)
	f.respond(api.RouteGuestDirectory, api.GuestDirectory{Guests: []api.GuestEntry{{Name: "web1", UUID: uuid}}})
	succeed(t, "backup delete --detach --all "+uuid)
	assert.Contains(t, f.lastRequest(), `"guest":"`+uuid)
	succeed(t, "backup delete --detach "+uuid+" b1")
	assert.Contains(t, f.lastRequest(), `"guest":"web1"`)
}

func TestDoubtfulDeletionsAreRefused(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteClusterGuests, guestsToSelect())
	for command, want := range map[string]string{
		"snapshot delete --all --older-than 7":              "invalid age",
		"snapshot delete --all --older-than 6m":             "invalid age",
		"snapshot delete web1 --older-than=":                "invalid age",
		"snapshot delete web1 --older-than 0d":              "invalid age",
		"snapshot delete --older-than 7d":                   "missing argument",
		"snapshot delete web1 patch --older-than 7d":        "patch is no guest",
		"snapshot delete web1 --name patch --older-than 7d": "either --name or --older-than",
		"snapshot create web1 --expires soon":               "invalid age",
		"snapshot list --older-than=-1d":                    "invalid age",
		"backup policy set nightly --keep-deleted 90":       "invalid age",
		"backup delete web1":                                "either BACKUP or --all",
		"backup delete web1 b1 --all":                       "either BACKUP or --all",
		"backup delete web1 --all --remote=":                "--remote",
	} {
		code, output := execute(command)
		assert.NotZero(t, code, command)
		assert.Contains(t, output, want, command)
		assert.NotContains(t, f.lastRequest(), api.RouteCommands, command)
	}
}

func TestSnapshotListFilters(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteClusterGuests, api.ClusterGuests{Guests: []api.ClusterGuest{
		{Name: "web1", UUID: "1", Tags: []string{"web"}}, {Name: "db1", UUID: "2"},
	}})
	old := time.Now().Add(-30 * api.Day)
	f.respond(api.RouteSnapshots, []api.GuestSnapshot{
		{Guest: "db1", UUID: "2", Name: "dump", Created: old},
		{Guest: "web1", UUID: "1", Name: "january", Created: old},
		{Guest: "web1", UUID: "1", Name: "today", Created: time.Now(), Expires: time.Now().Add(api.Day)},
	})
	assert.Regexp(t, `^GUEST.*EXPIRES\nweb1 +january.*\nweb1 +today.*\n$`, succeed(t, "snapshot list --tag web"))
	assert.Regexp(t, `^GUEST.*PROBLEM\ndb1 +dump.*\nweb1 +january.*\n$`, succeed(t, "snapshot list --older-than 7d"))
	assert.Regexp(t, `^GUEST.*\nweb1 +january.*\n$`, succeed(t, "snapshot list --older-than 7d --tag web"))
}

func TestPoliciesShowTheirSpace(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteBackupPolicies, []api.BackupPolicy{{Name: "nightly", Dir: "/srv/backup", KeepDeleted: 90 * 86400}})
	space := api.BackupSpace{
		DirectorySpace: api.DirectorySpace{Dir: "/srv/backup", Size: 100 << 30, Free: 5 << 30}, Measured: time.Now(), Low: true,
		Policies: []api.PolicySpace{{Policy: "nightly", Used: 90 << 30, NextRun: 2 << 30}},
	}
	f.respond(api.RouteBackupSpace, []api.BackupSpace{space})
	assert.Regexp(t, api.FormatSize(90<<30)+" +"+api.FormatSize(5<<30), succeed(t, "backup policy list"))
	assert.Regexp(t, `stay for 90d\n.*a run adds about .*; fewer than 3 runs fit`, succeed(t, "backup policy show nightly"))

	unmeasured := api.BackupSpace{Problem: "it is not mounted", Policies: []api.PolicySpace{{Policy: "nightly"}}}
	f.respond(api.RouteBackupSpace, []api.BackupSpace{unmeasured})
	output := succeed(t, "backup policy list")
	assert.Regexp(t, "unknown +unknown", output)
	assert.Contains(t, output, "it is not mounted")
}

func TestBackupListMarksDeletedGuestsAndShowsTheirSpace(t *testing.T) {
	f := newFakeCluster(t)
	deleted := time.Date(2027, 3, 1, 12, 0, 0, 0, time.Local)
	old := api.Backup{ID: "b1", Guest: "old", UUID: "1", Dir: "/srv", Size: 1 << 30, GuestDeleted: deleted}
	old.Expires = deleted.AddDate(0, 1, 0)
	answer, err := json.Marshal(api.BackupList{
		Backups:     []api.Backup{old, old, {ID: "b2", Guest: "web1", UUID: "2", Dir: "/srv", Size: 1 << 30, RetiredSize: 3 << 30}},
		Directories: []api.DirectorySpace{{Dir: "/srv", Size: 10 << 30, Free: 3 << 30}},
	})
	require.NoError(t, err)
	f.respond(api.RouteCommands+"/run", api.Command{ID: 1, State: string(model.StateCompleted), Finished: time.Now(), Answer: answer})

	assert.Contains(t, succeed(t, "backup list"), "guest deleted on 2027-03-01, expires 2027-04-01 12:00:00")
	assert.Equal(t, "GUEST BACKUPS SIZE DELETED UUID old 2 2.00 GiB 2027-03-01 12:00:00 1 web1 1 4.00 GiB - 2 "+
		"DIRECTORY LISTED FREE SIZE /srv 6.00 GiB 3.00 GiB 10.00 GiB", api.OneLine(succeed(t, "backup list --space")))
}
