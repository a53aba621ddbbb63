//go:build e2e

package scenario

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestHardware uses the kernel's drivers for devices that servers have. Most scenarios run on kvm-a while kvm-b has no storage.
func TestHardware(t *testing.T) {
	if !suite.cluster.Profile.ISCSI {
		t.Fatal("this suite needs PROFILE=iscsi")
	}
	run(t, scenario{"thin_lun", thinLUN, false}) // its commands ask kvm-b
	beside(t, scenario{"silent_outages", silentOutages, true},
		scenario{"nvme_timeouts", nvmeTimeouts, false},
		scenario{"lacp_partner", lacpPartner, false},
		scenario{"shutdown_order", shutdownOrder, false},
		scenario{"chipset_watchdog", chipsetWatchdog, false},
	)
}

// stockDetection gives each iSCSI session the distribution's five seconds for a ping, which the profile prolongs.
const stockDetection = `set -e
iscsiadm -m node -o update -n 'node.conn[0].timeo.noop_out_timeout' -v 5
for portal in ` + cluster.PortalA + ` ` + cluster.PortalB + `; do
	iscsiadm -m node -p $portal --logout
	iscsiadm -m node -p $portal --login
	until [ $(multipathd show paths format %t | grep -c active) = 4 ]; do sleep 2; done
done`

// withoutWatchdogs unloads the drivers. That of the chipset refuses while the timer runs, as it does after the boot.
const withoutWatchdogs = `for device in /dev/watchdog?; do printf V >$device; done; modprobe -r softdog iTCO_wdt`

// outageLog prints the steps of an outage that has begun at a time, with their seconds since then.
const outageLog = `journalctl -q -o short-unix --since @%s |
grep -E 'killed|isolated|may still write|ping timeout|Disable queueing|check_our_lease failed' | awk '{ $1 = int($1 - %[1]s) " s"; print }'`

// silentOutages drops all packets between kvm-b and its target, five times. Its guest must be stopped in time to avoid a reset.
func silentOutages(e *env) {
	const outages = 5
	// sanlock's last renewal precedes the outage, so the watchdog would have fired by then.
	length := e.c.Profile.SanlockExpiry() + 5*time.Second
	e.must(e.b, stockDetection+"\n"+withoutWatchdogs+"\nmodprobe softdog")
	v := e.two
	_, other := e.guarded(v)
	defer e.orAfresh()
	boot := e.must(e.b, "cat /proc/sys/kernel/random/boot_id")
	for n := 1; n <= outages; n++ {
		// Each outage begins at another point between two renewals.
		e.meanwhile(func() { time.Sleep(time.Duration(n) * 4 * time.Second) })
		began := e.must(e.b, "date +%s")
		require.NoError(e, e.b.SilencePaths(e.ctx))
		e.meanwhile(func() { time.Sleep(length) })
		require.Equal(e, boot, e.must(e.b, "cat /proc/sys/kernel/random/boot_id"), "outage %d has reset the host", n)
		e.Logf("outage %d:\n%s", n, e.must(e.b, fmt.Sprintf(outageLog, began)))
		assert.Equal(e, "shut off", e.must(e.b, "virsh -q domstate guarded"))
		e.must(e.b, "kill -0 "+other)

		require.NoError(e, e.b.RestorePaths(e.ctx))
		e.meanwhile(func() {
			e.until(e.b, "[ $(multipathd show paths format %t | grep -c active) = 4 ]")
			require.NoError(e, e.b.StartLockspace(e.ctx))
			e.until(e.b, "virsh -q start guarded")
			e.counts(e.b, v)
		})
	}
	e.destroy(e.b, "guarded")
	e.released(v)
}

// chipsetWatchdog arms the watchdog of the Q35 chipset, which only a recent wdmd sets to half of the time.
func chipsetWatchdog(e *env) {
	e.must(e.a, withoutWatchdogs+" && modprobe iTCO_wdt")
	e.watchdog(e.a)
	e.step(e.a, "grep . /sys/class/watchdog/*/{identity,timeout}")
	if e.must(e.a, "grep -c iTCO_wdt /usr/sbin/wdmd || true") != "0" {
		e.judged(e.a, "sanlock.watchdog", api.CheckPass, "iTCO_wdt")
		return
	}
	e.judged(e.a, "sanlock.watchdog", api.CheckFail, "(iTCO_wdt) can take 120 s")
	assert.Contains(e, e.step(e.a, "vgchange --lockstop && virtlvm setup --yes 2>&1"), "setup disables it")
	e.meanwhile(func() { require.NoError(e, e.a.StartLockspace(e.ctx)) })
	e.judged(e.a, "sanlock.watchdog", api.CheckPass, "Software Watchdog")
}

// withVG creates a shared volume group on a device that only kvm-a has, until the result is called.
func (e *env) withVG(vg, device string) (remove func()) {
	e.must(e.a, `cp /etc/lvm/lvm.conf /tmp && sed -i 's,filter = \[,& "a|^`+device+`$|"\,,' /etc/lvm/lvm.conf`)
	e.meanwhile(func() { e.must(e.a, "vgcreate -qq -y --shared "+vg+" "+device) })
	return func() { e.must(e.a, "vgremove -qq -y "+vg+" && cp /tmp/lvm.conf /etc/lvm") }
}

// nvmeTarget connects kvm-a to a target of its own, with the kernel's default timeouts.
const nvmeTarget = `set -e
modprobe -a nvmet-tcp nvme-tcp
truncate -s 4G /var/tmp/nvme
cd /sys/kernel/config/nvmet
mkdir subsystems/e2e subsystems/e2e/namespaces/1 ports/1
echo 1 >subsystems/e2e/attr_allow_any_host
printf %s /var/tmp/nvme >subsystems/e2e/namespaces/1/device_path
echo 1 >subsystems/e2e/namespaces/1/enable
for setting in trtype=tcp adrfam=ipv4 traddr=127.0.0.1 trsvcid=4420; do echo ${setting#*=} >ports/1/addr_${setting%=*}; done
ln -s $PWD/subsystems/e2e ports/1/subsystems/
echo transport=tcp,traddr=127.0.0.1,trsvcid=4420,nqn=e2e >/dev/nvme-fabrics
udevadm settle`

func nvmeTimeouts(e *env) {
	const device = "/dev/nvme0n1"
	e.must(e.a, `sed -i 's/"^vd"/"^(vd|nvme)"/' /etc/multipath.conf && multipathd reconfigure`)
	e.must(e.a, nvmeTarget)
	defer e.must(e.a, "echo 1 >/sys/class/nvme/nvme0/delete_controller")
	e.until(e.a, "test -b "+device)
	defer e.withVG("vg_nvme", device)()
	e.judged(e.a, "lvm.queueing", api.CheckWarn, device+" queues I/O for 600 s")
	e.judged(e.a, "lvm.paths", api.CheckWarn, device+" of vg_nvme has a single path")
	e.must(e.a, "echo 80 | tee /sys/class/nvme/nvme*/fast_io_fail_tmo")
	e.judged(e.a, "lvm.queueing", api.CheckPass, "80 s")
}

// thinLUN counts the blocks that the kernel's simulated SCSI disk has mapped.
func thinLUN(e *env) {
	const device, mappedMiB = "/dev/thin-lun", `tr , '\n' </sys/bus/pseudo/drivers/scsi_debug/map |
awk -F- '{ n += ($2 == "" ? 1 : $2 - $1 + 1) } END { print int(n / 2048) }'`
	e.must(e.a, `set -e; printf 'blacklist {\n\tdevice {\n\t\tproduct scsi_debug\n\t}\n}\n' >>/etc/multipath.conf; multipathd reconfigure
modprobe scsi_debug dev_size_mb=512 lbpu=1 lbpws=1 lbprz=1; udevadm settle
ln -s /dev/$(ls /sys/bus/pseudo/drivers/scsi_debug/adapter0/host*/target*/*/block) `+device)
	defer e.must(e.a, "rm "+device+"; udevadm settle; modprobe -r scsi_debug")
	defer e.withVG("vg_thin", e.must(e.a, "readlink "+device))()
	mapped := func() int {
		n, err := strconv.Atoi(e.must(e.a, mappedMiB))
		require.NoError(e, err)
		return n
	}
	empty := mapped()

	e.step(e.a, "virtlvm volume create vg_thin/data --size 128M")
	assert.Less(e, mapped()-empty, 16, "zeroing has filled the LUN")
	e.must(e.a, "virtlvm run vg_thin/data -- qemu-io -t none -f raw -c 'read -q -P 0 0 128M' -c 'write -q -P 7 0 64M' /dev/vg_thin/data")
	assert.GreaterOrEqual(e, mapped()-empty, 64)
	e.defineWith(e.a, "thin", "", "<disk type='block'><driver type='raw'/><source dev='/dev/vg_thin/data'/><target dev='vda'/></disk>")
	e.step(e.a, "virtlvm guest delete thin --yes --discard")
	assert.Less(e, mapped()-empty, 16, "the deletion has freed nothing")
}

// lacpBonds joins the bond of a guest bridge to another one, which stands for the switch.
const lacpBonds = `set -e
for bond in hwbond hwswitch; do ip link add $bond up type bond mode 802.3ad miimon 100 lacp_rate fast; done
ip link add hwbr up type bridge
ip link set hwbond master hwbr
for i in 0 1; do
	ip link add hw$i type veth peer name hwsw$i
	ip link set hw$i master hwbond
	ip link set hwsw$i master hwswitch
done`

// lacpPartner silences the ports of a switch, which keep their carrier.
func lacpPartner(e *env) {
	const uplinks = "virtlvm alarm list | grep -A1 uplink/kvm-a"
	e.must(e.a, lacpBonds)
	defer e.must(e.a, "for link in hwbr hwbond hwswitch hw0 hw1; do ip link del $link; done")
	e.defineWith(e.a, "linked", "", "<interface type='bridge'><source bridge='hwbr'/><model type='virtio'/></interface>")
	e.until(e.a, "[ $(grep -lx 63 /sys/class/net/hw[01]/bonding_slave/ad_actor_oper_port_state | wc -l) = 2 ]")
	e.start(e.a, "linked")
	e.meanwhile(func() {
		e.must(e.a, "tc qdisc add dev hwsw0 root netem loss 100%")
		e.until(e.a, uplinks+" | grep hw0")
		e.step(e.a, uplinks)
		e.must(e.a, "tc qdisc add dev hwsw1 root netem loss 100%")
		e.until(e.a, uplinks+" | grep -i critical")
		e.step(e.a, uplinks)
		e.must(e.a, "tc qdisc del dev hwsw0 root && tc qdisc del dev hwsw1 root")
		e.until(e.a, "! "+uplinks)
	})
}

// shutdownOrder checks that multipath still queues while the guests leave.
func shutdownOrder(e *env) {
	stoppedLater := strings.Fields(e.must(e.a, "systemctl show -P After virtlvmd.service"))
	assert.Contains(e, stoppedLater, "blk-availability.service")
	assert.Contains(e, e.must(e.a, "systemctl show -P After virtlvm-shutdown.service"), "virtlvmd.service")
	assert.Equal(e, "active", e.must(e.a, "systemctl is-active blk-availability.service"))
}
