//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestReleases is meant for hosts with different releases of Debian; see BOOKWORM in run.sh. Between equal hosts, all guests migrate.
func TestReleases(t *testing.T) {
	run(t, scenario{"several_cores", severalCores, true}, scenario{"restart_on_older_host", restartOnOlderHost, true})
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

// restartOnOlderHost gives kvm-a a guest whose definition, NVRAM and backup kvm-b has written.
func restartOnOlderHost(e *env) {
	const dir = cluster.SharedDir + "/rel-backups"
	defer e.removeGuests("rel-")
	defer e.must(e.b, "rm -r "+dir)
	out := e.step(e.b, "truncate -s 4M /var/tmp/rel.raw && mkdir "+dir+" && virtlvm guest create rel-uefi --image /var/tmp/rel.raw --vg "+
		cluster.VG+" --uefi --tpm --memory 128M --network none --ha 2>&1 && virtlvm guest start rel-uefi --on kvm-b")
	assert.NotContains(e, out, "does not have its definition")
	e.step(e.b, "virtlvm backup create rel-uefi --to-dir "+dir)
	require.NoError(e, e.b.Kill())
	e.until(e.a, "virsh -q domstate rel-uefi | grep -x running")
	e.rejoin(e.b)

	e.step(e.a, "virtlvm guest stop rel-uefi --force && virtlvm backup restore rel-uefi --dir "+dir)
	e.step(e.a, "virtlvm guest start rel-uefi --on kvm-a")
	e.step(e.a, "virtlvm guest migrate rel-uefi --to-host kvm-b && virtlvm guest migrate rel-uefi --to-host kvm-a")
	for _, h := range e.hosts {
		e.until(h, "! virtlvm status | grep -e 'cannot be applied' -e conflict")
	}
	e.must(e.a, "virtlvm guest stop rel-uefi --force")
}
