//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestHASwitch cuts the power of a guest's host while a command switches its disk. The guest must restart elsewhere with
// its last write, and the host must agree when it returns.
func TestHASwitch(t *testing.T) { run(t, scenario{"switch", powerCutsAtTheSwitch, true}) }

const switchGuest = "sw"

func powerCutsAtTheSwitch(e *env) {
	e.second()
	defer e.removeGuests(switchGuest)
	defer e.unregisterAll()
	e.step(e.a, "qemu-img create -q -f qcow2 /srv/sw.qcow2 32M && virtlvm guest create sw --image /srv/sw.qcow2 --vg "+cluster.VG+" --network none --memory 64M --ha --start")
	const status = " /run/libvirt/qemu/sw.xml"
	const paused = `grep -q "<domstatus state='paused'"` + status
	var down *cluster.Host
	for i, cut := range []struct{ command, moment string }{
		{"snapshot create sw one", "grep -q \"<source dev='.*-layer-\"" + status},
		{"snapshot delete sw one", paused + " && ! grep -q '<mirror'" + status},
		{"guest move sw --to-vg " + cluster.Second, "! " + paused + " && ! grep -q '<mirror'" + status + " && grep -q " + cluster.Second + status},
	} {
		h, began, value := e.runners(switchGuest)[0], time.Now(), byte('a'+2*i)
		require.NoError(e, h.WriteDisk(e.ctx, switchGuest, 0, value, 1<<20, 4096))
		// The daemon is stopped first, because the power cut itself takes too long to hit the moment.
		e.step(h, fmt.Sprintf("pid=$(systemctl show -P MainPID virtlvmd); virtlvm %s </dev/null >/dev/null 2>&1 & until %s; do [ $SECONDS -lt 400 ] || exit 1; sleep 0.05; done; kill -STOP $pid; virsh domstate sw; virsh domblklist sw", cut.command, cut.moment))
		if e.must(h, "virsh domstate sw") == "running" {
			value++
			require.NoError(e, h.WriteDisk(e.ctx, switchGuest, 0, value, 1<<20, 4096))
		}
		e.Log(e.must(h, "journalctl -u virtlvmd -q -o cat -g 'switched disks' || true"))
		require.NoError(e, h.Kill())
		if down != nil {
			e.returns(down)
		}
		down = h
		survivor, _ := e.restartedAt(switchGuest, h.Name, began)
		e.step(survivor, fmt.Sprintf(`set -e; virtlvm guest show sw; virtlvm snapshot list sw; journalctl -u virtlvmd -q -o cat -g 'interrupted command'
qemu-io -r -U -t none -f qcow2 -c 'read -q -P %d 1M 4k' $(virsh -q domblklist sw | awk '$1 == "vda" { print $2 }')`, value))
		if i == 1 && strings.Contains(e.must(survivor, "virtlvm snapshot list sw"), "one") { // the merge was undone
			e.step(survivor, "virtlvm snapshot delete sw one && journalctl -u virtlvmd -q -o cat -g 'switched disks'")
		}
	}
	e.returns(down)
	e.step(down, "virtlvm guest stop sw --force && virtlvm guest start sw --on "+down.Name+" && virtlvm command list --limit 1000 | grep -E 'snapshot|guest.move'")
	e.step(down, "virtlvm volume move "+cluster.Second+"/sw-vda --to-vg "+cluster.VG+" --name sw-back && journalctl -u virtlvmd -q -o cat -g 'switched disks'")
	assert.Contains(e, e.step(down, "virtlvm guest stop sw --force && virtlvm guest delete sw --yes"), cluster.VG+"/sw-vda", "the leftover of the first move")
}

// returns boots a host, and waits until it has ended its commands.
func (e *env) returns(h *cluster.Host) {
	e.rejoin(h)
	e.until(h, "vgchange --lockstart")
	e.until(h, "! virtlvm command list --limit 1000 | grep -E '(PROCESSING|INTERRUPTED|DANGLED|RECONCIL(E_|ING)).* (snapshot|guest)\\.'")
}
