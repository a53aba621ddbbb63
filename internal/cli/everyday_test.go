package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestDiskNameStandsForItsVolume(t *testing.T) {
	f := newFakeCluster(t)
	for _, command := range []string{"volume resize vm1:vda --size +1G", "volume export vm1:vda /tmp/a.raw", "volume compact vm1:vda"} {
		succeed(t, command+" --detach")
		assert.Contains(t, f.lastRequest(), `"volume":"vg/my-disk"`, command)
	}
	f.respond(api.RouteGuestDisk, api.NewError(api.KindNotFound, "guest vm1 has no disk vdz"))
	code, out := execute("volume delete vm1:vdz")
	assert.Equal(t, api.ExitNotFound, code, out)
	assert.NotContains(t, f.lastRequest(), "POST")
}

func TestList(t *testing.T) {
	newFakeCluster(t)
	assert.Regexp(t, `vm1 +running +kvm-a +2 +2G +3G .*\nweb +shut off +- +\? +\?`, succeed(t, "list"))
	for options, want := range map[string]string{
		"": "vm1\nweb\n", "--tag old": "web\n", "--state stopped": "web\n", "--on kvm-a": "vm1\n", "v*": "vm1\n", "nothing": "",
	} {
		assert.Equal(t, want, succeed(t, "list --names "+options), options)
	}
	code, _ := execute("list --state asleep")
	assert.Equal(t, api.ExitUsage, code)
}

func TestSeveralGuests(t *testing.T) {
	f := newFakeCluster(t)
	assert.Regexp(t, `vm1 +ok .*\nweb +skipped +it is shut off`, succeed(t, "guest reboot --tag web"))

	for _, command := range []string{
		"guest migrate --tag web --to-host kvm-b", "guest migrate --tag web kvm-b", "backup create --all --to-dir /mnt",
		"snapshot create --tag web", "snapshot create --tag web one", "snapshot delete --all --name one",
	} {
		assert.Regexp(t, `vm1 +ok `, succeed(t, command), command)
	}

	f.lastRequest()
	code, out := execute("guest stop --tag none")
	assert.Equal(t, api.ExitNotFound, code, out)
	assert.NotContains(t, f.lastRequest(), "POST")

	for _, command := range []string{"guest stop vm1 --tag web", "guest delete --all", "snapshot create vm1 web vm1"} {
		code, out = execute(command)
		assert.Equal(t, api.ExitUsage, code, "%s: %s", command, out)
	}

	f.respond(api.RouteCommands+"/run", api.NewError(api.KindHeld, "it is busy"))
	code, out = execute("guest stop vm1 web")
	assert.Equal(t, api.ExitError, code)
	assert.Equal(t, 2, strings.Count(out, "it is busy"), out)
}

func TestIncompleteSelectionIsNoSuccess(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteClusterGuests, api.ClusterGuests{Unreachable: []string{"kvm-b"}, Guests: []api.ClusterGuest{{Name: "vm1"}}})
	code, out := execute("guest stop --all")
	assert.Equal(t, api.ExitUnknown, code)
	assert.Contains(t, out, "cannot list the guests of kvm-b")
}

func TestUsualGuesses(t *testing.T) {
	for guess, want := range map[string]string{
		"guest shutdown vm1": "virtlvm guest stop", "guest restart vm1": "virtlvm guest reboot", "guest resize vm1": "virtlvm volume resize",
		"snapshot rollback vm1": "virtlvm snapshot revert", "host uncordon kvm-a": "virtlvm host restore", "vm list": "virtlvm list",
		"guest set vm1 --ha": "virtlvm ha enable", "cluster status": "virtlvm status",
	} {
		code, out := execute(guess)
		assert.Equal(t, api.ExitUsage, code, guess)
		assert.Contains(t, out, want, guess)
	}
}
