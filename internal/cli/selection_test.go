package cli

import (
	"encoding/json"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func guestsToSelect() api.ClusterGuests {
	return api.ClusterGuests{Guests: []api.ClusterGuest{
		{Name: "a[", State: "running", Host: "kvm-b"},
		{Name: "db1", State: "running", Host: "kvm-a", Tags: []string{"prod"}},
		{Name: "db[1]", State: "running", Host: "kvm-b"},
		{Name: "web1", State: "running", Host: "kvm-a", Tags: []string{"prod", "web"}},
		{Name: "web2", State: "running", Host: "kvm-b", Tags: []string{"web"}},
	}}
}

// results returns the first two columns of the output of a batch.
func results(output string) string {
	rows := regexp.MustCompile(`(?m)^\S+ +(ok|skipped|failed|unknown) `).FindAllString(output, -1)
	return api.OneLine(strings.Join(rows, " "))
}

func TestSelections(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteClusterGuests, guestsToSelect())
	for selected, want := range map[string]string{
		"web*": "web1 ok web2 ok", "web2 web? db1": "web2 ok web1 ok db1 ok", "db[1] a[": "db[1] ok a[ ok", "db[0-9]": "db1 ok",
		"--tag web --tag prod": "web1 ok", "--on kvm-a": "db1 ok web1 ok", "--tag web --on 2": "web2 ok",
	} {
		for _, command := range []string{"guest stop", "guest set --cpus 2", "ha enable", "snapshot revert --name one"} {
			assert.Equal(t, want, results(succeed(t, command+" "+selected)), "%s %s", command, selected)
		}
	}
	assert.Equal(t, "web2 ok", results(succeed(t, "guest stop web* --on kvm-b")))

	assert.Contains(t, succeed(t, "list --names db[1]"), "db[1]")

	for _, name := range []string{"db[1]", "a[", "absent*"} {
		assert.Empty(t, results(succeed(t, "guest stop --detach "+name)))
		assert.Contains(t, f.lastRequest(), `"guest":"`+name+`"`)
	}
}

func TestQuestionNamesTheGuestsThatAreLeftOut(t *testing.T) {
	f := newFakeCluster(t)
	guests := guestsToSelect()
	guests.Guests = append(guests.Guests, api.ClusterGuest{Name: "web2"})
	f.respond(api.RouteClusterGuests, guests)
	s := onTerminal(t, 200, "snapshot revert web* one")
	assert.Contains(t, s.answer(t, "n\n"), "web2 is left out: different guests")
	s.wait()
}

func TestRefusedSelections(t *testing.T) {
	f := newFakeCluster(t)
	guests := guestsToSelect()
	guests.Down = []string{"kvm-c"}
	f.respond(api.RouteClusterGuests, guests)
	for command, want := range map[string]string{
		"guest stop --on=":                                   "--on must not be empty",
		"guest stop web1 --on kvm-a":                         "in only one way",
		"guest stop db* --tag web":                           "no guest matches db* and has the tags web",
		"guest stop web[12]":                                 "a pattern or the name of a guest of kvm-c",
		"guest start --on kvm-a":                             "missing argument",
		"guest set --all --tag web":                          "in only one way",
		"guest set web* --network br0,mac=52:54:00:00:00:01": "the same MAC address",
		"snapshot create web* --on kvm-a":                    "specify that option",
		"snapshot revert web1 web2 db1":                      "specify that with --name",
		"guest reboot web* --delay 1m":                       "require --rolling",
		"guest reboot web* --rolling --detach":               "neither --detach",
		"guest stop --on kvmb":                               `unknown host "kvmb"`,
		"guest migrate --tag web --to-host kvmb":             `unknown host "kvmb"`,
		"list --on kvmb":                                     `unknown host "kvmb"`,
		"top --on kvmb":                                      `unknown host "kvmb"`,
	} {
		code, out := execute(command)
		assert.NotZero(t, code, command)
		assert.Contains(t, out, want, command)
		assert.NotContains(t, f.lastRequest(), "POST", command)
	}
}

func TestSilentHostDoesNotLookEmpty(t *testing.T) {
	f := newFakeCluster(t)
	guests := guestsToSelect()
	guests.Unreachable = []string{"kvm-b"}
	f.respond(api.RouteClusterGuests, guests)
	for command, want := range map[string]int{
		"list --on kvm-b": api.ExitUnknown, "guest stop --on kvm-b": api.ExitUnknown, "guest stop web*": api.ExitUnknown,
		"list --on kvm-a": api.ExitOK, "guest stop --on kvm-a": api.ExitOK, "guest stop web1 db[1]": api.ExitOK,
	} {
		code, out := execute(command)
		assert.Equal(t, want, code, "%s: %s", command, out)
	}
}

func TestTagOfGuestSet(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteClusterGuests, guestsToSelect())
	for selected, want := range map[string]string{
		"db1 --tag web": `"db1","add_tags":["web"]`, "web[2] --add-tag new": `"web2","add_tags":["new"]`,
		"--tag web --tag prod --add-tag new": `"web1","add_tags":["new"]`,
	} {
		succeed(t, "guest set --detach "+selected)
		assert.Contains(t, f.lastRequest(), want)
	}
	succeed(t, "guest set --detach web1 db[1] --tag new")

	code, out := execute("guest set --detach web* --tag prod --cpus 2")
	assert.Equal(t, api.ExitUsage, code, out)
	assert.Contains(t, out, "--add-tag")
}

func TestPolicyKeepsItsMeaningOfTags(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteBackupPolicies, []api.BackupPolicy{{Name: "old", Tags: []string{"a", "b"}}})
	for arguments, needsAll := range map[string]bool{
		"new --tag a --tag b": true, "old --tag a,c": true, "old --tag b --tag a": false, "new --any-tag a,b": false, "new --tag a": false,
		"old --tag a,b,c": false,
	} {
		succeed(t, "backup policy set --detach "+arguments)
		assert.Equal(t, needsAll, strings.Contains(f.lastRequest(), `"all_tags":true`), arguments)
	}
}

// agentStates is a response with the next state each time. The last one remains.
type agentStates struct {
	states []string
	asked  atomic.Int64
}

func (a *agentStates) MarshalJSON() ([]byte, error) {
	i := min(int(a.asked.Add(1)), len(a.states)) - 1
	return json.Marshal(api.GuestSettings{Agent: a.states[i]})
}

func TestRollingReboot(t *testing.T) {
	const on, off = api.AgentConnected, api.AgentDisconnected
	f := newFakeCluster(t)
	f.respond(api.RouteClusterGuests, guestsToSelect())
	for _, c := range []struct {
		states                 []string // the first two are those before any reboot
		options, results, says string
	}{
		{[]string{on, on, off, on}, "", "web1 ok web2 ok", "and answered after"},
		{[]string{on, on, off}, "--boot-timeout 1ms", "web1 failed web2 skipped", "has not answered within"},
		{[]string{on, on, on, ""}, "--boot-timeout 1ms --delay 1ms", "web1 failed web2 skipped", "no longer running"},
		{[]string{off}, "", "web1 failed web2 failed", "no connected guest agent"},
		{[]string{off}, "--delay 1ms", "web1 ok web2 ok", "its boot is unconfirmed"},
	} {
		f.respond(api.RouteGuestSettings, &agentStates{states: c.states})
		code, out := execute("guest reboot web* --rolling " + c.options)
		assert.Equal(t, c.results, results(out), out)
		assert.Contains(t, out, c.says)
		assert.Equal(t, strings.Contains(c.results, "failed"), code != 0, out)
	}

	f.respond(api.RouteGuestSettings, &agentStates{states: []string{on, off}})
	_, out := execute("guest reboot web* --rolling --json")
	assert.NotContains(t, out, `"result":"ok"`)
	assert.Contains(t, out, `"kind":"failed"`)
}
