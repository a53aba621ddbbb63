package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestStatusShowsALargeClusterOnOneScreen(t *testing.T) {
	f := newFakeCluster(t)
	hosts := []api.Host{{Name: "old", State: "dead"}, {Name: "mute", State: "live"}}
	guests := api.ClusterGuests{Guests: []api.ClusterGuest{{Name: "db", State: "paused", HA: &api.GuestHA{State: "unprotected"}}}}
	backups := []api.BackupStatus{{Guest: "db", State: api.BackupFailed}}
	var alarms []api.Alarm
	var events []api.Incident
	for i := range 30 {
		name := fmt.Sprint("n", i)
		hosts = append(hosts, api.Host{Name: name, State: "live", Daemon: &api.HostDaemon{}})
		guests.Guests = append(guests.Guests, api.ClusterGuest{Name: name, State: "running", HA: &api.GuestHA{State: "protected"}})
		backups = append(backups, api.BackupStatus{Guest: name, State: "no policy"})
		alarms = append(alarms, api.Alarm{Key: name, Title: "trouble on " + name})
		events = append(events, api.Incident{At: noon, Text: "restarted " + name})
	}
	f.respond(api.RouteStatus, api.Status{Host: "n0", Events: events, VGs: []api.VG{{Name: "vg", InScope: true, Size: 1 << 30}}})
	f.respond(api.RouteHosts, hosts)
	f.respond(api.RouteClusterGuests, guests)
	f.respond(api.RouteBackupStatus, backups)
	f.respond(api.RouteAlarms, alarms)

	code, screen := onTerminal(t, 80, "status").wait()
	assert.Zero(t, code, "the exit code concerns this host")
	assert.LessOrEqual(t, strings.Count(screen, "\n"), 23, screen)
	for _, want := range []string{
		"Hosts: 30 up, 1 down (old), 1 not answering (mute)", "Guests: 30 running, 1 paused (db)", "30 protected, 1 unprotected (db)",
		"Backups: 1 failed (db), 30 no policy (n0, n1, n10, ...)", "27 more; see `virtlvm alarm list`", "OVERCOMMIT",
	} {
		assert.Contains(t, screen, want)
	}
	assert.NotContains(t, screen, "spool:")
	assert.Regexp(t, "(?s)trouble on n29.*Hosts: 30 up.*spool:", succeed(t, "status"))

	f.respond(api.RouteBackupStatus, api.NewError(api.KindForbidden, "permission denied"))
	f.respond(api.RouteClusterGuests, api.NewError(api.KindUnknown, "no answer"))
	partial := succeed(t, "status")
	assert.NotContains(t, partial, "Backups")
	assert.Contains(t, partial, "Guests: unknown; run `virtlvm list`")
}

func TestCheckPrintsASharedWarningOnce(t *testing.T) {
	pass := api.CheckResult{ID: "p", Title: "locking", State: api.CheckPass}
	shared := api.CheckResult{ID: "w", Title: "clock", State: api.CheckWarn, Detail: "not synchronized"}
	other := shared
	other.Detail = "no time server"
	newFakeCluster(t).respond(api.RouteCheck, []api.CheckReport{
		{Host: "kvm-c", Results: []api.CheckResult{pass, shared}},
		{Host: "kvm-a", Results: []api.CheckResult{pass, shared}},
		{Host: "kvm-b", Results: []api.CheckResult{pass, other}},
	})
	assert.Regexp(t, `^kvm-b:\n.*no time server.*\n\nkvm-a, kvm-c:\n.*not synchronized.*\n$`, succeed(t, "check --cluster --quiet"))
	assert.Equal(t, 3, strings.Count(succeed(t, "check --cluster"), "PASS"))
	assert.Equal(t, 2, strings.Count(succeed(t, "check --cluster --json"), "not synchronized"))
}

func TestHelpDescribesCommonOptionsOnce(t *testing.T) {
	const text = "Print the command ID"
	help := succeed(t, "help guest stop")
	assert.NotContains(t, help, text)
	assert.Contains(t, help, "For --detach, --deadline, --on-disconnect, --json")
	assert.NotContains(t, succeed(t, "help list"), "--detach")
	assert.Equal(t, 1, strings.Count(succeed(t, "help all"), text))
	assert.NotRegexp(t, "events|hooks", succeed(t, "help"))
}
