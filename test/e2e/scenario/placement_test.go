//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHAPlacement(t *testing.T) {
	run(t, scenario{"rules", placementRules, true})
}

// placementRules uses the guests of a site without their automatic restart.
func placementRules(e *env) {
	s := e.newSite()
	defer s.remove()
	hostOf := func(guest string) string {
		hosts := e.runners(guest)
		require.Len(e, hosts, 1, guest)
		return hosts[0].Name
	}
	refusal := func(command string) string { return e.must(e.b, "! virtlvm "+command+" 2>&1") }
	e.must(e.b, `set -e
for g in dc1 dc2 web; do virtlvm ha disable $g; done
virtlvm guest set web --hosts kvm-a,kvm-b
for g in dc1 dc2; do virtlvm guest set $g --together dc; done`)

	assert.Contains(e, refusal("guest migrate web --to-host kvm-c"), "allowed hosts")
	assert.Contains(e, refusal("guest migrate dc1 --to-host kvm-c"), "virtlvm guest migrate dc1 dc2 --to-host kvm-c")
	e.must(e.b, "virtlvm guest migrate dc1 dc2 --to-host kvm-c && virtlvm host drain kvm-c && virtlvm host restore kvm-c")
	assert.Equal(e, []string{"kvm-c", "kvm-c"}, []string{hostOf("dc1"), hostOf("dc2")})

	e.must(e.a, "virsh migrate --live web qemu+ssh://kvm-c/system")
	e.must(e.hosts[2], "virsh migrate --live dc2 qemu+ssh://kvm-b/system")
	e.until(e.b, "virtlvm alarm list | grep allowed-hosts/web && virtlvm alarm list | grep together/dc")
	e.must(e.b, "virtlvm guest reboot web --force")

	e.Log(e.must(e.b, "virtlvm cluster balance"))
	assert.NotEqual(e, "kvm-c", hostOf("web"))
	assert.Equal(e, hostOf("dc1"), hostOf("dc2"))
	e.until(e.b, "! virtlvm alarm list | grep -E 'allowed-hosts/|together/'")
}
