package commands

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/suite"
)

func TestTierIsChangedAndRevertedTogether(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.create("web2")
		s.ok("snapshot create --tag web one")
		s.ok("guest set --tag web --add-tag tier")
		assert.NotContains(s, s.ok("list"), "changes pending")
		s.ok("guest set web[2] --add-cdrom --boot cdrom,disk")
		assert.Regexp(s, `web1 [^\n]* tier,web +-\nweb2 .*changes pending`, s.ok("list"))

		assert.Regexp(s, `web1 +failed .*\nweb2 +failed`, s.refused("snapshot revert --tag web one"))
		assert.Regexp(s, `web1 +ok .*reverted.*\nweb2 +ok`, s.ok("snapshot revert web* one --force --start --keep-as two"))
		assert.Equal(s, 2, strings.Count(s.ok("snapshot list"), "before the revert to one"))
		assert.NotContains(s, s.ok("list"), "changes pending")

		assert.Contains(s, s.refused("guest reboot --tag web --rolling --force"), "no connected guest agent")
		began := time.Now()
		s.ok("guest reboot --tag web --rolling --force --delay 1m")
		assert.GreaterOrEqual(s, time.Since(began), 2*time.Minute)
	})
}

func TestStartFollowsPrioritiesAndDelays(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.create("web2")
		s.ok("ha enable web1 web2 --priority 20 --delay 1m")
		s.ok("ha enable web1 --priority 5")
		s.ok("guest stop --tag web --force")

		var first, second api.Command
		lines := json.NewDecoder(strings.NewReader(s.ok("guest start web1 web2 --json")))
		require.NoError(s, lines.Decode(&first))
		require.NoError(s, lines.Decode(&second))
		assert.Contains(s, first.Outcome, "web2")
		assert.GreaterOrEqual(s, second.Created.Sub(first.Finished), time.Minute)

		s.ok("ha disable web*")
		assert.Contains(s, s.ok("ha status"), "no guests")
		s.ok("guest pause web1")
		assert.Contains(s, s.refused("guest start web1"), "'virtlvm guest resume web1'")
	})
}

func TestSeveralTagsOfAPolicy(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.create("web2")
		s.ok("guest set web2 --tag prod")
		s.ok("backup policy set both --schedule never --tag web --tag prod --dir " + s.sim.Dir)
		s.ok("backup policy set either --schedule never --any-tag web,prod --dir " + s.sim.Dir)
		s.ok("backup policy set both --keep-last 2")
		s.ok("backup policy set either --tag web --tag prod")
		status := s.ok("backup status")
		assert.NotRegexp(s, `web1 +both`, status)
		for _, row := range []string{`web2 +both,either`, `web1 +either`} {
			assert.Regexp(s, row, status)
		}
		assert.Regexp(s, `both +all of the tags prod, web.*\neither +any of the tags`, s.ok("backup policy list"))
	})
}

func TestSpaceByGuestAndTag(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.create("web2")
		s.ok("guest set web2 --tag prod")
		s.ok("snapshot create web2 one")
		type share struct {
			Guest, Tag       string
			Disks, Snapshots int64
		}
		var guests, tags []share
		require.NoError(s, json.Unmarshal([]byte(s.ok("vg space --by guest --json")), &guests))
		require.NoError(s, json.Unmarshal([]byte(s.ok("vg space --by tag --json")), &tags))
		require.Len(s, guests, 2)
		assert.Equal(s, "web2", guests[0].Guest)
		vg := s.space("vg_san")
		assert.Equal(s, []share{
			{Tag: "web", Disks: vg.Disks, Snapshots: vg.Snapshots}, {Tag: "prod", Disks: guests[0].Disks, Snapshots: vg.Snapshots},
		}, tags)
		assert.Contains(s, s.ok("vg space vg_two --by tag"), "no volumes")
		s.refused("vg space vg_absent --by tag")
	})
}

func TestUnknownHostIsAnError(t *testing.T) {
	suite.Ordinary(t)
	inShell(t, func(s shell) {
		s.create("web2")
		s.ok("guest stop web2 --force")
		for _, line := range []string{
			"list --on kvmb", "top --on kvmb", "guest stop --on kvmb", "guest start web2 --on kvmb", "guest start web* --on kvmb",
			"guest migrate web1 kvmb", "guest migrate web[2] kvmb", "guest move web2 --to-host kvmb", "guest set web1 --hosts kvmb",
			"ha enable web1 --hosts kvmb", "host show kvmb", "host drain kvmb", "host restore kvmb",
			"host drain kvm-a --to-host kvmb", "host drain kvm-b --to-host kvmb", "host drain kvmb --restart", "host remove kvmb",
			"host fenced kvmb", "host fenced kvmb --withdraw", "lock where web1:vda --on kvmb", "lock transfer --guest web1 --to-host kvmb",
			"volume move web2:vda --to-host kvmb",
		} {
			output, exitCode := s.run(line)
			assert.NotZero(s, exitCode, "%s: %s", line, output)
			assert.Contains(s, output, "kvmb", line)
		}
	})
}
