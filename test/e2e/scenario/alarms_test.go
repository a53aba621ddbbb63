//go:build e2e

package scenario

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/service/notify"
	"virtlvm/test/e2e/cluster"
)

func TestAlarms(t *testing.T) { minutes.run(t, scenario{"conditions", everyCondition, true}) }

// condition is a row of the table. Its scripts run on one host.
type condition struct {
	key, cause          string
	host                *cluster.Host
	prepare, begin, end string
}

const (
	alarmDir = "/mnt/shared/alarms"
	// A bridge with two uplinks, whose other ends stand for the switch.
	twoUplinks = "ip link add %[1]s up type bridge && for i in 0 1; do " +
		"ip link add %[1]s-$i up master %[1]s type veth peer name %[1]s-sw$i && ip link set %[1]s-sw$i up; done"
)

// alarmGuest defines a guest without a disk on both hosts.
func (e *env) alarmGuest(name, settings, devices string) {
	doc := fmt.Sprintf(`<domain type='qemu'><name>%s</name><uuid>%s</uuid><memory unit='MiB'>48</memory>%s
		<os><type arch='x86_64' machine='pc'>hvm</type></os><features><acpi/></features>
		<devices>%s<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>`,
		name, cluster.Guest{Name: name}.UUID(), settings, devices)
	for _, h := range e.hosts {
		e.must(h, "echo "+cluster.Quote(doc)+" | virsh -q define /dev/stdin")
	}
}

// volumeDisk creates a volume with the name of a guest.
func (e *env) volumeDisk(guest string) string {
	e.must(e.a, "virtlvm volume create "+cluster.VG+"/"+guest+" --size 8M")
	return "<disk type='block'><driver type='raw' cache='none'/>" +
		"<source dev='/dev/" + cluster.VG + "/" + guest + "'/><target dev='vda'/></disk>"
}

func (e *env) guestConditions() []condition {
	const pvpanic, watchdog = "<panic model='isa'/>", "<watchdog model='ib700' action='%s'/>"
	monitor := func(guest, command string) string {
		return "virsh qemu-monitor-command --hmp " + guest + " '" + command + "'"
	}
	kill := func(guest string) string { return "kill -9 $(cat /run/libvirt/qemu/" + guest + ".pid)" }
	e.must(e.a, "mkdir -p "+alarmDir+"/full && truncate -s 1M "+alarmDir+"/medium")
	e.must(e.a, "lvchange -aey "+e.one.Full()+" && cp "+e.one.Path()+" "+alarmDir+"/boot && lvchange -an "+e.one.Full())
	e.must(e.a, "mount -t tmpfs -o size=1M tmpfs "+alarmDir+"/full")
	e.must(e.a, "qemu-img create -q -f qcow2 -F raw -b "+alarmDir+"/boot "+alarmDir+"/full/top")
	e.alarmGuest("al-paused", "", "<disk type='file'><driver type='qcow2' error_policy='stop'/><source file='"+alarmDir+"/full/top'/>"+
		"<target dev='vda'/></disk>")
	e.alarmGuest("al-panicked", "<on_crash>preserve</on_crash>", pvpanic)
	e.alarmGuest("al-rebooted", "<on_crash>restart</on_crash>", pvpanic)
	e.alarmGuest("al-reset", "", fmt.Sprintf(watchdog, "reset"))
	e.alarmGuest("al-off", "", fmt.Sprintf(watchdog, "poweroff"))
	e.alarmGuest("al-medium", "", "<disk type='file' device='cdrom'><source file='"+alarmDir+"/medium'/><target dev='hdc'/></disk>")
	for _, guest := range []string{"al-crashed", "al-registered", "al-alone", "al-old"} {
		e.alarmGuest(guest, "", e.volumeDisk(guest))
	}
	return []condition{
		{
			"guest/al-paused", "paused", e.a, "", "cat /dev/zero >" + alarmDir + "/full/filler; virsh start al-paused",
			"rm " + alarmDir + "/full/filler && virsh resume al-paused",
		},
		{"guest/al-crashed", "down", e.a, "virsh start al-crashed", kill("al-crashed"), "virtlvm guest start al-crashed"},
		{
			"guest/al-registered", "down", e.a, "virtlvm guest register al-registered && virsh start al-registered",
			kill("al-registered"), "virtlvm guest stop al-registered",
		},
		{"guest/al-panicked", "panicked", e.a, "virsh start al-panicked", monitor("al-panicked", "o /b 0x505 1"), "virsh destroy al-panicked"},
		{"guest/al-rebooted", "panicked", e.a, "virsh start al-rebooted", monitor("al-rebooted", "o /b 0x505 1"), "virsh destroy al-rebooted"},
		{"guest/al-reset", "watchdog", e.a, "virsh start al-reset", monitor("al-reset", "o /b 0x443 14"), "virsh destroy al-reset"},
		{"guest/al-off", "down", e.a, "virsh start al-off", monitor("al-off", "o /b 0x443 14"), "virsh start al-off"},
		{"definition/al-medium", "cannot-start", e.a, "", "rm " + alarmDir + "/medium", "truncate -s 1M " + alarmDir + "/medium"},
		{
			"takeover/kvm-a", "no-takeover", e.a, "virtlvm guest register al-alone && virsh start al-alone",
			"virtlvm ha enable al-alone --hosts kvm-a", "virtlvm ha disable al-alone",
		},
		{
			"snapshot/al-old", "old-snapshot", e.a, "virtlvm snapshot create al-old one",
			`printf '[alarms]\nsnapshot_age = "1s"\n' >>/etc/virtlvm/virtlvm.toml && systemctl reload virtlvmd`,
			"virtlvm snapshot delete al-old one",
		},
	}
}

func (e *env) hostConditions() []condition {
	for _, h := range e.hosts {
		e.must(h, fmt.Sprintf(twoUplinks, "albr"))
	}
	e.alarmGuest("al-linked", "", "<interface type='bridge'><source bridge='albr'/><model type='virtio'/></interface>")
	const state = "/var/lib/virtlvm"
	return []condition{
		{
			"uplink/kvm-a", "uplink-down", e.a, "virsh start al-linked",
			"ip link set albr-sw0 down && ip link set albr-sw1 down", "ip link set albr-sw0 up && ip link set albr-sw1 up",
		},
		{"uplink/kvm-b", "uplink-degraded", e.b, "", "ip link set albr-sw0 down", "ip link set albr-sw0 up"},
		{"check/kvm-b/sanlock.watchdog", "check-failed", e.b, "", "systemctl stop wdmd", "systemctl start wdmd"},
		{"locks/kvm-b", "locks", e.b, "", "systemctl stop lvmlockd", "systemctl start lvmlockd && vgchange --lockstart"},
		{"check/kvm-b/libvirt.hook", "check-failed", e.b, "", "chmod -x /etc/libvirt/hooks/qemu", "chmod +x /etc/libvirt/hooks/qemu"},
		{
			"check/kvm-b/virtlvm.space", "check-failed", e.b,
			"systemctl stop " + cluster.Units + " && tar -cf /tmp/state -C " + state + " . && mount -t tmpfs -o size=256M tmpfs " + state +
				" && tar -xf /tmp/state -C " + state + " && systemctl start " + cluster.Units,
			"fallocate -l $(($(df --output=avail " + state + " | tail -n 1) - 20000))K " + state + "/filler", "rm " + state + "/filler",
		},
	}
}

// everyCondition causes all conditions at once, because each takes minutes.
func everyCondition(e *env) {
	e.must(e.a, "cp /etc/virtlvm/virtlvm.toml /tmp")
	defer func() {
		e.removeGuests("al-")
		e.must(e.a, "cp /tmp/virtlvm.toml /etc/virtlvm && systemctl reload virtlvmd; ip link del albr; umount "+alarmDir+"/full; rm -r "+alarmDir)
		e.must(e.b, "ip link del albr || true")
	}()
	e.announces(append(e.hostConditions(), e.guestConditions()...)...)
}

// announces checks that each condition is sent once when it begins and once when it ends, and that nothing else is sent.
func (e *env) announces(conditions ...condition) {
	e.Helper()
	run := func(script func(condition) string) {
		for _, c := range conditions {
			e.must(c.host, "true; "+script(c))
		}
	}
	run(func(c condition) string { return c.prepare })
	defer e.receive()()
	for _, event := range []string{notify.Raised, notify.Cleared} {
		var want, got []string
		for _, c := range conditions {
			want = append(want, event+" "+c.key)
		}
		before := len(e.received())
		run(func(c condition) string {
			return map[string]string{notify.Raised: c.begin, notify.Cleared: c.end}[event]
		})
		began := time.Now()
		time.Sleep(notifyLimit)
		e.step(e.a, "virtlvm alarm list || true")
		for _, sent := range e.received()[before:] {
			e.Logf("after %.0f s: %s", sent.Time.Sub(began).Seconds(), sent.Text)
			got = append(got, sent.Type+" "+sent.Alarm.Key)
			if i := slices.IndexFunc(conditions, func(c condition) bool { return c.key == sent.Alarm.Key }); i >= 0 {
				assert.Contains(e, sent.Alarm.Causes, conditions[i].cause)
			}
		}
		assert.ElementsMatch(e, want, got)
	}
}

// receive sends all alarms to a receiver on kvm-b, until the result is called.
func (e *env) receive() (stop func()) {
	e.startReceiver()
	e.must(e.b, "virtlvm notify set hook --webhook http://kvm-b:8025/")
	return func() { e.must(e.b, "virtlvm notify delete hook; systemctl stop receiver") }
}

// received returns the raised and cleared alarms that the webhook has received.
func (e *env) received() []notify.Event {
	return slices.DeleteFunc(e.receivedEvents(), func(event notify.Event) bool { return event.Alarm == nil })
}

// receivedEvents also returns the restarts and migrations.
func (e *env) receivedEvents() (all []notify.Event) {
	for line := range strings.Lines(e.must(e.b, "cat "+receiverLog)) {
		if body, isWebhook := strings.CutPrefix(line, "webhook "); isWebhook {
			var m notify.Message
			require.NoError(e, json.Unmarshal([]byte(body), &m))
			all = append(all, m.Events...)
		}
	}
	return all
}
