//go:build e2e

package scenario

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestRegressionLog(t *testing.T) { run(t, scenario{"each_run_once", logHasEachRunOnce, true}) }

// logOn returns the entries that a host lists, oldest first.
func (e *env) logOn(h *cluster.Host, options string) []api.LogEntry {
	e.Helper()
	var log api.Log
	require.NoError(e, json.Unmarshal([]byte(e.must(h, "virtlvm log --json --limit 10000 "+options)), &log))
	slices.Reverse(log.Entries)
	return log.Entries
}

// logHasEachRunOnce has a guest without disks, so only libvirt tells a migration from a start.
func logHasEachRunOnce(e *env) {
	const daemon = "virtlvmd.service virtlvmd.socket virtlvmd-ro.socket virtlvmd-peer.socket"
	for _, h := range e.hosts[:2] {
		e.must(h, `echo "<domain type='qemu'><name>logged</name><uuid>10990000-0000-4000-8000-000000000001</uuid>
<memory unit='MiB'>32</memory><os><type arch='x86_64' machine='pc'>hvm</type></os></domain>" | virsh -q define /dev/stdin`)
		defer e.must(h, "virsh -q destroy logged; virsh -q undefine logged")
	}
	e.must(e.b, "systemd-run -q --unit follow-log -p StandardOutput=truncate:/run/followed virtlvm log --follow --guest logged --since 1s")
	defer e.must(e.b, "systemctl stop follow-log; rm /run/followed")

	e.step(e.a, "virsh start logged && virsh migrate --live logged qemu+ssh://kvm-b/system")
	e.until(e.a, "virtlvm log --guest logged | grep 'libvirt.migrate.*succeeded'")
	e.step(e.b, "kill -KILL $(cat /run/libvirt/qemu/logged.pid)")
	e.until(e.b, "virsh domstate logged | grep 'shut off'")
	e.step(e.a, "sleep 1; virtlvm guest start logged --on kvm-a && virsh suspend logged")
	e.until(e.b, "virtlvm log --guest logged | grep guest.paused")
	e.step(e.a, "virsh resume logged")
	e.until(e.b, "virtlvm log --guest logged | grep guest.resumed")
	assert.Regexp(e, `(?s)uptime.*guest\.resumed`, e.step(e.b, "virtlvm guest show logged"))
	e.step(e.a, "systemctl stop "+daemon+" && virsh destroy logged; systemctl start "+daemon)
	e.until(e.b, "grep libvirt.stop /run/followed")

	var types []string
	for _, entry := range e.logOn(e.b, "--guest logged") {
		if !strings.HasPrefix(entry.Type, "alarm.") {
			types = append(types, entry.Host+" "+entry.Type)
		}
		assert.Equal(e, entry.Type == api.LogGuestStarted, entry.DownSeconds > 0 && strings.HasPrefix(entry.ID, "start/"), entry)
	}
	assert.Equal(e, []string{
		"kvm-a libvirt.start", "kvm-b libvirt.migrate", "kvm-b guest.migrated", "kvm-b guest.crashed", "kvm-a guest.start",
		"kvm-a guest.started", "kvm-a guest.paused", "kvm-a guest.resumed", "kvm-a libvirt.stop",
	}, types, e.must(e.b, "virtlvm log --guest logged"))
}
