package commands

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// withLog runs a test on two hosts, of which kvm-b runs the guest web.
func withLog(t *testing.T, test func(shell)) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		s := shell{t, rig.NewAdminSim(t, []string{"kvm-a", "kvm-b"})}
		s.ok("volume create vg_san/base --size 4M --thin")
		s.ok("volume template vg_san/base")
		s.ok("guest create web --image vg_san/base --vg vg_san --memory 48M --network none --ha")
		s.ok("guest start web --on kvm-b")
		test(s)
	})
}

func (s shell) hostB() *cluster.Host { return s.sim.Cluster.Hosts["kvm-b"] }

func (s shell) decode(line string, answer any) {
	s.Helper()
	require.NoError(s, json.Unmarshal([]byte(s.ok(line+" --json")), answer))
}

// events returns the types of those that a command lists, oldest first. On the simulated clock, a command and its events are simultaneous.
func (s shell) events(line string) (all string) {
	s.Helper()
	var log api.Log
	s.decode(line, &log)
	for _, e := range log.Entries {
		if e.Event {
			all = e.Type + " " + all
		}
	}
	return strings.TrimSpace(all)
}

func TestCrashAndRestartAreInTheLogOfEveryHost(t *testing.T) {
	withLog(t, func(s shell) {
		require.NoError(s, s.hostB().Virt.Crash(ctx, "web"))
		time.Sleep(2 * time.Minute)
		s.sim.Fail("kvm-b")

		assert.Regexp(s, `^guest.started guest.crashed guest.restarted`, s.events("log --guest web"))
		text := api.OneLine(s.ok("log --guest web"))
		assert.Regexp(s, `restarted web, which last ran on kvm-b \(crashed\), after \d+s`, text)
		assert.Regexp(s, `warning: the entries of kvm-b since \S+ \S+ may be missing`, text)
		assert.NotContains(s, s.ok("audit --guest web"), "libvirt.stop")
		assert.Regexp(s, `guest.start .*web +succeeded`, s.ok("audit --guest web"))
		assert.Regexp(s, `kvm-a +guest.start +web by root`, s.ok("log --on kvm-b --guest web"))
	})
}

func TestGuestKeepsItsUptimeAndHistoryInAMigration(t *testing.T) {
	withLog(t, func(s shell) {
		started := time.Now()
		time.Sleep(10 * time.Minute)
		s.ok("guest migrate web --to-host kvm-a")
		var shown struct {
			RunningSince time.Time `json:"running_since"`
			Log          []api.LogEntry
		}
		s.decode("guest show web", &shown)
		assert.WithinDuration(s, started, shown.RunningSince, time.Minute)
		assert.Contains(s, shown.Log[0].Type, api.KindGuestMigrate)
		assert.Regexp(s, `uptime:? +10 ?m`, s.ok("guest show web"))
		assert.Equal(s, "guest.started guest.migrated", s.events("log --guest web"))
	})
}

func TestFinishedMigrationStaysFinishedWithoutItsDestination(t *testing.T) {
	withLog(t, func(s shell) {
		s.ok("ha disable web")
		s.ok("guest migrate web --to-host kvm-a")
		s.ok("guest migrate web --to-host kvm-b")
		time.Sleep(time.Minute)
		s.sim.Fail("kvm-b")
		assert.Contains(s, s.ok("guest handoff web"), "from kvm-a to kvm-b: completed")
	})
}

func TestPauseIsLoggedOnceWithItsLength(t *testing.T) {
	withLog(t, func(s shell) {
		require.NoError(s, s.hostB().Virt.Suspend(ctx, "web"))
		time.Sleep(5 * time.Minute)
		s.sim.StopLoops[s.hostB()]()
		s.hostB().StopDaemon()
		s.sim.Launch(s.hostB())
		time.Sleep(5 * time.Minute)
		require.NoError(s, s.hostB().Virt.Resume(ctx, "web"))
		time.Sleep(time.Minute)

		assert.Equal(s, "guest.started guest.paused guest.resumed", s.events("log --guest web"))
		assert.Regexp(s, `web is running again, after (9m5|10m)`, api.OneLine(s.ok("log --guest web")))
	})
}

// No notification target exists, and nobody lists the alarms while this one lasts.
func TestAlarmIsLoggedWithItsStartAndEnd(t *testing.T) {
	withLog(t, func(s shell) {
		s.ok("ha disable web")
		time.Sleep(2 * time.Minute)
		crashed := time.Now()
		require.NoError(s, s.hostB().Virt.Crash(ctx, "web"))
		time.Sleep(10 * time.Minute)
		assert.Equal(s, "alarm.raised", s.events("log --guest web alarm"), "both hosts report it")

		s.sim.StopLoops[s.hostB()]()
		s.hostB().StopDaemon()
		s.sim.Launch(s.hostB())
		time.Sleep(5 * time.Minute)
		alarms := s.sim.A.Node().Alarms.Alarms(ctx)
		require.Len(s, alarms, 1)
		assert.WithinDuration(s, crashed, alarms[0].Since, 2*time.Minute)

		s.ok("guest start web")
		time.Sleep(5 * time.Minute)
		assert.Equal(s, "alarm.raised alarm.cleared", s.events("log --guest web alarm"))
	})
}

func TestListingsAreNotLogged(t *testing.T) {
	withLog(t, func(s shell) {
		before := s.ok("log")
		s.ok("backup list --dir " + s.sim.Dir)
		assert.Equal(s, before, s.ok("log"))
	})
}

func TestLogRefusesBadInput(t *testing.T) {
	withLog(t, func(s shell) {
		assert.Contains(s, s.refused("log --since yesteryear"), "--since")
		assert.Contains(s, s.refused("log --since 1h --until 2h"), "swap them")
		assert.Contains(s, s.refused("log --follow --until 1h"), "omit --until")
		assert.Contains(s, s.refused("log "+strings.Repeat("x", 2000)), "the limit is 1000")
		assert.Contains(s, s.ok("log '%;--"), "no entries")
	})
}
