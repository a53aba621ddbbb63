package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestGuestsWithoutTheSnapshotAreSkipped(t *testing.T) {
	f := newFakeCluster(t)
	missing := api.NewError(api.KindNotFound, "it was not found")
	f.respond(api.RouteCommands+"/run", missing)
	f.respond(api.RouteCommandPlan, missing)
	for _, command := range []string{"--tag web gone", "--tag web gone --plan", "vm1 web gone"} {
		assert.Equal(t, "vm1 skipped web skipped", results(succeed(t, "snapshot delete "+command)), command)
	}

	fails := func(command string) {
		code, out := execute(command)
		assert.NotZero(t, code, command)
		assert.NotContains(t, out, "skipped", command)
	}
	fails("snapshot delete vm1 gone")
	fails("snapshot delete --tag web before")
	fails("snapshot revert --tag web gone")
	f.respond(api.RouteSnapshots, missing)
	fails("snapshot delete --tag web gone")
	f.respond(api.RouteCommands+"/run", api.NewError(api.KindInUse, "it exists"))
	fails("snapshot create --tag web before")
}

func TestGuestsInTheRequestedStateAreSkipped(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteClusterGuests, api.ClusterGuests{Guests: []api.ClusterGuest{
		{Name: "db1", State: api.GuestShutOff, DefinedOn: []string{"kvm-b"}},
		{Name: "db2", State: api.GuestShutOff, DefinedOn: []string{"kvm-a", "kvm-b"}, Registered: true},
	}})
	for _, command := range []string{"ha disable db1 db2", "guest migrate db1 db2 --offline --to-host kvm-b"} {
		assert.Equal(t, "db1 skipped db2 ok", results(succeed(t, command)), command)
	}
}
