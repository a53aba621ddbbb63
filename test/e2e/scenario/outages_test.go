//go:build e2e

package scenario

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// TestOutages needs no operating system in its guests; see also TestLinuxOutages.
func TestOutages(t *testing.T) {
	minutes.run(t, scenario{"hung_guests", hungGuests, true}, scenario{"shutdown_together", shutdownTogether, true})
}

// hungGuests writes to the ports of the panic device and the watchdog, as a guest would.
func hungGuests(e *env) {
	const panics, dumps, hangs, watchdog = "0x505 1", "0x505 2", "0x443 14", "<watchdog model='ib700' action='%s'/>"
	defer e.removeGuests("al-")
	guests := []struct{ name, device, event string }{
		{"al-panic", "", panics},
		{"al-dump", "", dumps},
		{"al-plain", "", panics},
		{"al-pause", fmt.Sprintf(watchdog, "pause"), hangs},
		{"al-reset", fmt.Sprintf(watchdog, "reset"), hangs},
	}
	ids := map[string]string{}
	for _, g := range guests {
		e.alarmGuest(g.name, "", e.volumeDisk(g.name)+g.device+"<graphics type='vnc'><listen type='none'/></graphics>")
		e.step(e.b, "virtlvm guest set "+g.name+" --panic-device")
		if g.name != "al-plain" {
			e.must(e.a, fmt.Sprintf("virtlvm guest register %s && virtlvm ha enable %[1]s --hosts kvm-a", g.name))
		}
		ids[g.name] = e.must(e.a, fmt.Sprintf("virsh -q start %s >/dev/null && virsh -q domid %[1]s", g.name))
	}
	for _, g := range guests {
		e.must(e.a, "virsh qemu-monitor-command --hmp "+g.name+" 'o /b "+g.event+"'")
	}
	restarted := func(guest string) string {
		return fmt.Sprintf(`virsh -q domstate %s | grep -x running && [ "$(virsh -q domid %[1]s)" != %s ]`, guest, ids[guest])
	}
	for _, guest := range []string{"al-panic", "al-pause", "al-reset"} {
		e.until(e.a, restarted(guest))
		e.must(e.a, "test -s /var/lib/virtlvm/screenshots/"+guest+".p[np][gm]")
	}
	for _, guest := range []string{"al-dump", "al-plain"} {
		e.until(e.a, "virsh -q domstate "+guest+" | grep -x running")
		assert.Equal(e, ids[guest], e.must(e.a, "virsh -q domid "+guest))
	}
	assert.Contains(e, e.step(e.b, "virtlvm alarm list || true"), "guest/al-plain")
	e.pause(2 * time.Minute)
	e.until(e.a, restarted("al-dump"))
	e.step(e.b, "virtlvm ha status")
}

// shutdownTogether reboots both hosts at once. Neither may wait for the other.
func shutdownTogether(e *env) {
	e.define(disk("vm1", e.one), e.a)
	e.define(disk("vm2", e.two), e.b)
	e.must(e.a, "systemctl enable --now virtlvm-shutdown && virsh -q start vm1 && systemctl restart virtlvm-shutdown")
	e.must(e.b, "systemctl enable --now virtlvm-shutdown && virsh -q start vm2")
	e.must(e.a, "virsh -q domstate vm1 | grep -x running") // only a shutdown moves it
	for _, h := range e.hosts {                            // these guests ignore a request to shut down
		e.must(h, "cp /etc/default/libvirt-guests /root/ && echo SHUTDOWN_TIMEOUT=1 >>/etc/default/libvirt-guests")
		defer e.must(h, "mv /root/libvirt-guests /etc/default/")
	}
	assert.Less(e, e.goesDown(e.a, e.b), 4*time.Minute, "a host has waited for its deadline")
	e.boot(e.a, e.b)
	for _, h := range e.hosts {
		e.must(h, "systemctl disable --now virtlvm-shutdown")
		assert.NotContains(e, e.step(h, "virtlvm command list --all | grep host.drain; virtlvm host list"), "drained")
	}
}
