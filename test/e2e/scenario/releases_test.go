//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/test/e2e/cluster"
)

// TestReleases is meant for hosts with different releases of Debian; see BOOKWORM in run.sh. Between equal hosts, all guests migrate.
func TestReleases(t *testing.T) {
	run(t, scenario{"several_cores", severalCores, true})
}

// hasQEMU10 reports whether a host's QEMU lists the CPU feature ht, as that of Debian 13 does.
func (e *env) hasQEMU10(h *cluster.Host) bool {
	return e.must(h, `qemu-system-x86_64 --version | awk -F'[ .]' 'NR == 1 { print ($4 >= 10) }'`) == "1"
}

// severalCores drains a host with a guest of one core and one of four, as "Upgrade the distribution" in the manual does.
func severalCores(e *env) {
	defer e.removeGuests("rel-")
	differ := e.hasQEMU10(e.a) != e.hasQEMU10(e.b)
	e.must(e.a, "truncate -s 4M /var/tmp/rel.raw")
	for guest, cores := range map[string]int{"rel-one": 1, "rel-four": 4} {
		e.must(e.a, fmt.Sprintf("virtlvm guest create %s --image /var/tmp/rel.raw --vg %s --cpus %d --memory 64M --network none && "+
			"virtlvm guest start %[1]s --on kvm-a", guest, cluster.VG, cores))
	}
	defer e.step(e.a, "virtlvm host restore kvm-a")

	plan := e.step(e.a, "virtlvm host drain kvm-a --plan || true")
	assert.NotRegexp(e, `rel-one.*shutdown`, plan)
	if !differ {
		assert.NotContains(e, plan, "shutdown")
		e.step(e.a, "virtlvm host drain kvm-a")
	} else {
		assert.Regexp(e, `rel-four.*needs a shutdown`, plan)
		assert.Contains(e, e.step(e.a, "! virtlvm host drain kvm-a 2>&1"), "rel-four")
		assert.Equal(e, "running", e.must(e.a, "virsh -q domstate rel-four"))
		e.step(e.a, "virtlvm guest stop rel-four --force && virtlvm guest start rel-four")
	}
	for _, guest := range []string{"rel-one", "rel-four"} {
		assert.Equal(e, "running", e.must(e.b, "virsh -q domstate "+guest))
	}
	e.must(e.b, "virtlvm guest stop rel-four --force")
}
