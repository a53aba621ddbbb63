package cli

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// loadAfter returns the load of three hosts after some seconds.
func loadAfter(seconds int64) []api.HostLoad {
	now := noon.Add(time.Duration(seconds) * time.Second)
	guest := func(name string, cpu, iops int64) api.LoadCounters {
		writes := api.RequestCounters{Requests: iops * seconds, Bytes: 4096 * iops * seconds, Time: 500 * iops * seconds}
		return api.LoadCounters{
			Epoch: "1", Name: name, Time: now, CPU: new(cpu * seconds), CPUWait: new(int64(0)), Memory: new(int64(64 << 20)),
			Disk: &api.Traffic{Out: writes.Bytes}, Disks: map[string]api.DiskCounters{"vda": {Write: writes}},
		}
	}
	capped := guest("capped", 10, 256)
	capped.Limits = map[string]api.LimitCounter{"requests": {Resource: api.LimitedDisk, Rate: 256, Used: 256 * seconds}}
	all := []api.HostLoad{
		{Host: "kvm-a", Guests: map[string]api.LoadCounters{
			"1": capped, "2": guest("busy", 1500, 0), "3": guest("writer", 100, 900), "4": {Epoch: "1", Name: "hung", Problem: "it hangs"},
		}},
		{Host: "kvm-c", Problem: "the host does not answer"},
		{Host: "kvm-d", Guests: map[string]api.LoadCounters{}},
	}
	if seconds == 0 {
		all[0].Guests["5"] = guest("moved", 0, 0)
	} else {
		all[2].Guests["5"] = guest("moved", 9000, 9000)
	}
	return all
}

func TestTopRanksAndNamesGaps(t *testing.T) {
	ranking := rank(loadAfter(0), loadAfter(2), func(api.ClusterGuest) bool { return true })
	assert.Equal(t, []loadGap{
		{Host: "kvm-c", Problem: "the host does not answer"},
		{Host: "kvm-a", Guests: []string{"hung"}, Problem: "it hangs"},
		{Host: "kvm-d", Guests: []string{"moved"}, Problem: problemOneSample},
	}, ranking.Gaps)

	for key, want := range map[string][]string{
		"limit": {"capped", "busy", "writer", "hung", "moved"},
		"cpu":   {"busy", "writer", "capped", "hung", "moved"},
		"iops":  {"writer", "capped", "busy", "hung", "moved"},
		"name":  {"busy", "capped", "hung", "moved", "writer"},
	} {
		sortGuests(ranking.Guests, key)
		assert.Equal(t, want, collect(ranking.Guests, func(g rankedGuest) string { return g.Name }), key)
	}

	sortGuests(ranking.Guests, "name")
	rows := collect(ranking.Guests, rankedGuest.cells)
	assert.Equal(t, []string{"capped", "kvm-a", "1%", "0%", "64M", "256", "0", "1M", "0.50ms", "", "", "disk"}, rows[1])
	assert.Equal(t, []string{"hung", "kvm-a", "?", "?", "?", "?", "?", "?", "?", "?", "?", "?"}, rows[2])
}

func TestTopHasARowForEachHost(t *testing.T) {
	sample := func(seconds int64) []api.HostLoad {
		counters := &api.LoadCounters{Epoch: "1", CPU: new(2500 * seconds), Disk: &api.Traffic{In: seconds << 20}}
		idle := api.HostLoad{
			Host: "idle", Time: noon.Add(time.Duration(seconds) * time.Second), CPUs: 8, Counters: counters,
			Memory: 16 << 30, MemoryUsed: 1 << 30,
		}
		old := api.HostLoad{Host: "old", Time: idle.Time, CPUs: 4, Counters: counters, Guests: map[string]api.LoadCounters{"1": {}}}
		return []api.HostLoad{idle, old, {Host: "silent", Problem: "the host does not answer"}}
	}
	peers := api.Peers{Known: []string{"dead", "old", "silent"}}
	assert.Equal(t, [][]string{
		{"dead", "down", "", "", "", "", "", "", "", "", ""},
		{"idle", "up", "0", "8", "250%", "1G", "16G", "1M", "0", "", ""},
		{"old", "up", "1", "4", "250%", "", "", "1M", "0", "", ""},
		{"silent", "silent", "?", "?", "?", "?", "?", "?", "?", "?", "?"},
	}, collect(rankHosts(sample(0), sample(2), peers), rankedHost.cells))

	peers.Problem = "the lockspace cannot be read"
	assert.Equal(t, rankedHost{Name: "dead", State: "unknown", Problem: peers.Problem}, rankHosts(nil, sample(2), peers)[0])

	f := newFakeCluster(t)
	f.respond(api.RouteLoad, sample(1))
	f.respond(api.RoutePeers, api.Peers{Host: "idle", Peers: []api.Peer{{Name: "old"}}, Known: []string{"dead"}})
	assert.Regexp(t, `(?m)^dead +down`, succeed(t, "top --interval 100ms"))
	var ranking loadRanking
	require.NoError(t, json.Unmarshal([]byte(succeed(t, "top --json --interval 100ms --on old")), &ranking))
	assert.Equal(t, []string{"old"}, collect(ranking.Hosts, func(h rankedHost) string { return h.Name }))
}

func TestTopSelectsGuests(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteLoad, []api.HostLoad{
		{Host: "kvm-a", Guests: map[string]api.LoadCounters{vm1UUID: {Epoch: "3", Name: "vm1", Tags: []string{"web"}, Problem: "it hangs"}}},
		{Host: "kvm-b", Guests: map[string]api.LoadCounters{webUUID: {Epoch: "3", Name: "web", Tags: []string{"old"}}}},
	})
	for options, want := range map[string]string{"--tag web": "vm1", "--tag old": "web", "--on kvm-b": "web", "vm*": "vm1"} {
		var ranking loadRanking
		require.NoError(t, json.Unmarshal([]byte(succeed(t, "top --json --interval 100ms "+options)), &ranking))
		require.Len(t, ranking.Guests, 1, options)
		assert.Equal(t, want, ranking.Guests[0].Name)
	}
	assert.Contains(t, succeed(t, "top --interval 100ms"), "warning: the load of vm1 on kvm-a is incomplete: it hangs")

	for options, want := range map[string]string{"--sort size": "specify one of: limit, cpu", "--interval 0": "at least 100ms"} {
		code, out := execute("top " + options)
		assert.NotZero(t, code)
		assert.Contains(t, out, want)
	}
}

func TestTopRefreshesInATerminal(t *testing.T) {
	newFakeCluster(t).respond(api.RouteLoad, loadAfter(1))
	s := onTerminal(t, 120, "top --interval 100ms")
	for frames := 0; frames < 2; {
		text, err := s.screen.ReadString('\n')
		require.NoError(t, err, text)
		if strings.HasPrefix(text, "GUEST ") {
			frames++
		}
	}
	_, err := io.WriteString(s.keyboard, "q")
	require.NoError(t, err)
	code, out := s.wait()
	assert.Zero(t, code)
	assert.Contains(t, out, leaveScreen)

	code, out = onTerminal(t, 120, "top --once --interval 100ms").wait()
	assert.Zero(t, code)
	assert.NotContains(t, out, "\x1b")
}
