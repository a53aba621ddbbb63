package hosts

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
)

func TestMigrationChoosesItsDestination(t *testing.T) {
	suite.Sweep(t)
	withRuled(t, func(t *testing.T, f ruled) {
		f.ok("guest stop app --force")
		f.refused("guest migrate app", "'virtlvm guest start app' chooses a host")
		f.ok("guest start app --on kvm-a")
		f.refused("guest migrate app --offline", "specify --to-host")
		f.refused("guest migrate app kvm-x", "kvm-x")
		time.Sleep(time.Minute) // until the origin asks kvm-a again, which has reported an unreachable host

		f.ok("guest set app --hosts kvm-a")
		f.refused("guest migrate app", "no host can take it")
		f.ok("guest set app --hosts kvm-a,kvm-c")
		assert.Contains(t, f.ok("guest migrate app --plan"), "kvm-c")
		assert.Equal(t, "kvm-a", f.Places()["app"])
		assert.Contains(t, f.ok("guest migrate app"), "app is running on kvm-c")

		f.ok("guest migrate app kvm-a")
		f.ok("guest set app log --together pair")
		f.refused("guest migrate log", "move them together")
		f.ok("guest migrate log app")
		assert.Equal(t, "kvm-c", f.together("app", "log"), "the only other host that both may use")
		status, _ := f.typed("status") // the fleet's keep-apart groups are violated
		assert.Contains(t, status, "Hosts: 3 up - Guests: 7 running")

		f.ok("guest migrate app log --to-host kvm-a")
		f.Hosts[0].Release.Set(cluster.PreviousRelease)
		f.refused("guest migrate app", "whose release cannot choose a destination")
	})
}
