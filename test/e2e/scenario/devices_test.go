//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRegressionDevices covers commands that depend on a guest's hardware, or on differences between the guest and its definition.
func TestRegressionDevices(t *testing.T) {
	var all []scenario
	for _, c := range []struct {
		name string
		run  func(*subject)
	}{
		{"attach_sata", attachSATA},
		{"attach_scsi", attachSCSI},
		{"power_off", powerOff},
		{"pending_settings", pendingSettings},
	} {
		all = append(all, scenario{c.name, func(e *env) {
			defer e.removeGuests(subjectName)
			c.run(&subject{e})
		}, true})
	}
	run(t, all...)
}

// redefine edits the definition on kvm-a with a sed script.
func (s *subject) redefine(script string) {
	s.do(s.a, fmt.Sprintf(`virsh dumpxml --inactive case | sed "%s" | virsh -q define /dev/stdin`, script))
}

func attachSATA(s *subject) {
	s.defineOn(strings.Replace(s.disk("sda", ""), "virtio", "sata", 1), s.a)
	attach := "virtlvm guest attach case " + s.volume("data", 2)
	s.do(s.a, "virsh -q start case --paused")
	require.Contains(s, s.must(s.a, "! "+attach+" --persistent 2>&1"), "attach it with --config")
	s.do(s.a, attach+" --config")
	require.Contains(s, s.must(s.a, "virsh dumpxml --inactive case"), "<target dev='sdb' bus='sata'")
}

// attachSCSI needs a new controller, and a unit for which libvirt would add another one.
func attachSCSI(s *subject) {
	s.defineOn(s.disk("vda", ""), s.a, s.b)
	volume := s.volume("data", 2)
	s.do(s.a, "virsh -q start case --paused; virtlvm guest attach case "+volume+" --target sdh --persistent")
	const scsi = ` case | grep -E "type='(scsi|drive)'"`
	live := s.must(s.a, "virsh dumpxml"+scsi)
	require.Regexp(s, `^<address [^\n]*unit='7'/>\s*<controller [^\n]*virtio-scsi'>$`, live)
	require.Equal(s, live, s.must(s.a, "virsh dumpxml --inactive"+scsi))
	require.Equal(s, live, s.must(s.b, "virsh dumpxml"+scsi))
}

// powerOff has a guest that ignores the power button. The monitor powers it off through its ACPI port, after the timeout.
func powerOff(s *subject) {
	const late = `virsh qemu-monitor-command case --hmp 'o /h 0x604 0x2000'`
	s.defineOn(s.disk("vda", ""), s.a)
	s.redefine("s|<on_poweroff>destroy|<on_poweroff>restart|")
	started := func() {
		s.await(s.a, `virsh qemu-monitor-command case --hmp 'info mtree -f' | grep -q '0604-.*acpi-cnt'`) // the firmware maps the port
	}
	s.do(s.a, "virsh -q start case")
	started()
	require.Contains(s, s.must(s.a, "! virtlvm guest reboot case --shutdown-timeout 1s 2>&1"), "it boots again")
	s.do(s.a, late)
	s.await(s.a, `! grep -q fakereboot /run/libvirt/qemu/case.xml && virsh domstate case | grep -q running`)
	started()
	s.do(s.a, "! virtlvm guest stop case --shutdown-timeout 1s")
	s.try(s.a, late) // libvirt may end QEMU before the monitor has answered
	s.await(s.a, `virsh domstate case | grep -q 'shut off'`)
	require.Contains(s, s.must(s.a, "virsh dumpxml case"), "<on_poweroff>restart")
}

func pendingSettings(s *subject) {
	for _, h := range s.hosts {
		s.must(h, "ip link add casebr up type bridge")
		defer s.must(h, "ip link del casebr")
	}
	s.defineOn(s.disk("vda", "")+"<interface type='bridge'><source bridge='casebr'/><model type='virtio'/></interface>", s.a)
	s.redefine("s|</features>|&<cpu><numa><cell id='0' cpus='0' memory='48' unit='MiB'/></numa></cpu>|")
	const set = "virtlvm guest set case --memory 64M --network casebr,mac=52:54:00:9a:71:02"
	s.do(s.a, "virsh -q start case --paused && "+set+" && "+set)
	require.Equal(s, "1", s.must(s.a, "virsh domiflist case | grep -c casebr"))

	s.do(s.a, "virsh -q attach-interface case bridge absent --model virtio --config")
	require.Contains(s, s.must(s.a, "! virtlvm guest reboot case --force 2>&1"), "was not shut down")
	s.do(s.a, "virtlvm guest set case --remove-network absent && virtlvm guest reboot case --force")
	require.Regexp(s, `(?s)>65536</currentMemory>.*52:54:00:9a:71:02`, s.must(s.a, "virsh dumpxml case"))
}
