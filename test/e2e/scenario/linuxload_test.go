//go:build e2e

package scenario

import (
	"fmt"
	"path"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestLinuxLoad(t *testing.T) {
	defer withoutSecond(t)
	kernel.run(t, scenario{"settings", guestSettings, true})
	run(t,
		scenario{"busy_guest", busyGuest, true},
		scenario{"busy_transfer", busyTransfer, true},
		scenario{"busy_storage", busyStorage, true},
		scenario{"huge_guest", hugeGuest, true},
	)
}

func (e *env) newLinux(name string) *linuxGuest {
	e.step(e.a, "virtlvm guest create "+name+" --image "+e.cloudFile(e.a, "debian.qcow2")+" --vg vg_san --size 3G --memory 384M --network default --ha --ssh-key "+linuxKey)
	e.step(e.a, "virtlvm guest start "+name+" --on "+e.a.Name)
	return e.linux(name).ready()
}

// vlanBridge has a port in each of the VLANs 42 and 43, and an untagged one. The host answers at 10.VLAN.0.1 behind each.
const vlanBridge = `set -e; ip link add vbr up type bridge vlan_filtering 1
for v in 1 42 43; do
	ip link add port$v type veth peer name peer$v address 02:00:00:00:00:$v; ip link set port$v master vbr up
	bridge vlan del dev port$v vid 1; bridge vlan add dev port$v vid $v pvid untagged
	echo 1 >/proc/sys/net/ipv4/conf/peer$v/arp_ignore; ip address add 10.$v.0.1/24 dev peer$v; ip link set peer$v up
done; echo 1 >/proc/sys/net/ipv4/conf/vbr/arp_ignore`

func guestSettings(e *env) {
	const name, mac = "app", "52:54:00:00:00:42"
	for _, h := range e.hosts {
		e.must(h, vlanBridge)
		defer e.must(h, "for link in vbr port1 port42 port43; do ip link del $link; done")
	}
	defer e.removeLinux(name)
	g := e.newLinux(name)
	assert.NotContains(e, e.step(e.b, "virtlvm guest show app"), "pending")
	assert.Contains(e, e.step(e.b, "! virtlvm guest set app --memory 1T 2>&1"), "no host has")
	assert.Contains(e, e.step(e.b, "! virtlvm guest set app --add-network vbr,vlan=44 2>&1"), "no uplink carries VLAN 44")
	assert.Contains(e, e.step(e.b, "virtlvm guest set app --memory 640M --cpus 2 --add-cdrom"), "pending")
	assert.Contains(e, e.step(e.b, "virtlvm guest show app"), "CPUs: 2 instead of 1")
	last := g.committed()
	e.step(e.b, "virtlvm guest reboot app")
	g = e.linux(name).ready()
	g.assertRows(last)
	assert.Equal(e, "2\n1", g.must("nproc; awk '/MemTotal/ { print ($2 > 512000) }' /proc/meminfo"))
	assert.Regexp(e, `"restarts": ?0`, e.must(e.a, "virtlvm ha status --json"))

	const add = "virtlvm guest set app --description 'a <b>' --add-network vbr,vlan=42,mac=" + mac
	assert.NotContains(e, e.step(e.b, add), "pending")
	assert.Contains(e, e.step(e.b, add), "nothing changed")
	nic := path.Base(path.Dir(e.await(g.host, g.ssh("udevadm settle; grep -l "+mac+" /sys/class/net/*/address"))))
	g.must("ip link set " + nic + " up; for v in 1 42 43; do ip address add 10.$v.0.2/24 dev " + nic + "; done")
	reached := func() string {
		return g.must(`ip neighbour flush all; for v in 1 42 43; do ! timeout 15 bash -c "</dev/tcp/10.$v.0.1/22" 2>/dev/null || echo $v; done`)
	}
	assert.Equal(e, "42", reached())

	e.must(e.b, `systemd-run -q --unit console sh -c 'while sleep 3; do echo; done | virtlvm guest console app >>/run/console.log 2>&1'`)
	defer e.must(e.b, "systemctl stop console")
	e.await(e.b, "sleep 2; grep 'app login:' /run/console.log")
	assert.Equal(e, "RFB 003.008", e.must(e.b, "sleep 10 | virtlvm guest console app --vnc --stdio"))
	e.must(e.b, "ip link set vbr type bridge vlan_filtering 0")
	assert.Contains(e, e.step(e.b, "! virtlvm guest migrate app kvm-b 2>&1"), "would ignore the tag")
	e.step(e.b, "ip link set vbr type bridge vlan_filtering 1; virtlvm guest migrate app kvm-b && : >/run/console.log")
	e.await(e.b, "sleep 2; grep 'app login:' /run/console.log")
	g = e.linux(name)
	assert.Equal(e, "42", reached())
	assert.NotContains(e, e.step(e.a, "virtlvm guest set app --interface vbr --network vlan=43"), "pending")
	assert.Equal(e, "43", reached())
	e.step(e.a, "virtlvm guest set app --remove-network "+mac+" --protect")
	e.await(g.host, g.ssh("! test -e /sys/class/net/"+nic))
	e.step(e.a, "virtlvm guest stop app --force")
	assert.Contains(e, e.step(e.a, "! virtlvm guest delete app --yes 2>&1"), "delete protection")
	e.step(e.a, "virtlvm guest set app --unprotect && virtlvm guest delete app --yes")
}

// load keeps changing 32 MiB of memory, and scattered blocks of a file.
const load = `import mmap, os, random
memory, block = bytearray(os.urandom(1 << 20) * 32), mmap.mmap(-1, 4096)
disk = os.open("/var/load", os.O_WRONLY | os.O_DIRECT)
for n in range(1 << 60):
    memory[::4096], block[0] = bytes([n % 256]) * 8192, 1
    for _ in range(200):
        os.pwrite(disk, block, random.randrange(8192) * 4096)`

func busyGuest(e *env) {
	const name, config = "busy", "/etc/virtlvm/virtlvm.toml"
	for i, h := range e.hosts {
		e.must(h, fmt.Sprintf(`ip address add 10.79.0.%d/24 dev eth1; sed -i.before '/^\[migration\]/d' %s
printf '[migration]\nnetwork = "10.79.0.0/24"\nconnections = 2\ntls = true\n' >>%[2]s; systemctl reload-or-restart virtlvmd`, i+1, config))
		defer e.must(h, "mv "+config+".before "+config+"; systemctl reload virtlvmd; ip address flush dev eth1 to 10.79.0.0/24")
	}
	require.NoError(e, e.c.MakeSecond(e.ctx))
	defer e.removeLinux(name)
	pid := e.newLinux(name).startLoad()
	e.transportIs(e.a, api.CheckPass, "encrypted")

	out := e.step(e.a, "timeout 600 sh -c 'until ss -Htn dst 10.79.0.2 | grep -q .; do sleep 1; done; sleep 5; ss -Htn dst 10.79.0.2' & "+
		"virtlvm host drain kvm-a --bandwidth 8 2>&1")
	defer e.must(e.a, "virtlvm host restore kvm-a || true")
	assert.Contains(e, out, "with a downtime of")
	assert.Equal(e, 3, strings.Count(out, "10.79.0.2:"), "one connection for the devices, and two for the memory")
	g := e.linux(name)
	e.step(e.a, "virtlvm guest move busy --to-vg vg_two --bandwidth 8")
	e.step(e.a, "virtlvm snapshot create busy one && sleep 20")
	// A merge has no limit of its own, and the test storage is faster than an emulated guest.
	e.step(e.b, "virsh blkdeviotune busy vda --live --total-iops-sec 50000")
	e.step(e.b, "virtlvm volume list; timeout 90 sh -c 'until virsh blockjob busy vda 1 >/dev/null 2>&1; do :; done' & virtlvm snapshot delete busy one")
	assert.Contains(e, e.step(e.b, "journalctl -u virtlvmd | grep 'block job'"), "writes are limited")
	e.await(e.b, "virsh blkdeviotune busy vda | grep 'total_iops_sec *: 50000' && ! virsh dumpxml busy | grep virtlvm-limit")
	g.endLoad(pid)
}

// busyTransfer migrates a busy guest together with a disk that only its host can access.
func busyTransfer(e *env) {
	require.NoError(e, e.c.MakeSecond(e.ctx))
	defer e.removeLinux("sent")
	e.step(e.a, "virtlvm guest create sent --image "+e.cloudFile(e.a, "debian.qcow2")+" --vg vg_san --size 3G --memory 384M --network default --ssh-key "+linuxKey)
	defer e.must(e.a, "rm -f /var/lib/libvirt/images/sent-vda*")
	e.step(e.a, "virtlvm guest move sent --disk vda --to-dir /var/lib/libvirt/images && virtlvm guest start sent --on kvm-a")
	pid := e.linux("sent").ready().startLoad()
	e.step(e.a, "virsh blkdeviotune sent vda --live --total-iops-sec 50000")
	for _, destination := range [][]string{{"--disk", "vda"}, {"--to-host", e.b.Name}} {
		e.cancelLimitedMove(destination...)
	}
	out := e.step(e.a, "virtlvm guest move sent --to-host kvm-b --to-vg vg_two --thin --bandwidth 8")
	assert.Contains(e, out, "its source remains on kvm-a", "QEMU sends the disk")
	assert.Contains(e, out, "with a downtime of")
	g := e.linux("sent")
	assert.Equal(e, e.b, g.host)
	assert.Equal(e, "vg_two/sent-vda", g.systemVolume())
	e.await(e.b, ownLimit)
	g.endLoad(pid)
}

const ownLimit = "virsh blkdeviotune sent vda | grep 'total_iops_sec *: 50000'"

// cancelLimitedMove cancels a move that the guest has outrun. The guest must survive, with its own limit.
func (e *env) cancelLimitedMove(destination ...string) {
	var c api.Command
	require.NoError(e, e.a.Ask(e.ctx, &c, append(strings.Fields("guest move sent --to-vg vg_two --thin --bandwidth 4 --detach"), destination...)...))
	e.step(e.a, fmt.Sprintf("timeout 300 sh -c 'until virsh blkdeviotune sent vda | grep virtlvm-limit; do sleep 1; done' && virtlvm command cancel %d", c.ID))
	e.until(e.a, fmt.Sprintf("virtlvm command show %d | grep FAILED", c.ID))
	e.await(e.a, ownLimit)
}

// busyStorage compacts and evacuates the disk of a busy guest.
func busyStorage(e *env) {
	require.NoError(e, e.c.MakeSecond(e.ctx))
	defer e.removeLinux("hot")
	e.step(e.a, "virtlvm guest create hot --image "+e.cloudFile(e.a, "debian.qcow2")+" --vg vg_two --size 3G --memory 384M --network default --ssh-key "+linuxKey)
	e.step(e.a, "virtlvm guest start hot --on kvm-a")
	g := e.linux("hot").ready()
	pid := g.startLoad()
	defer e.must(e.a, "virtlvm vg evacuate vg_two --reopen")
	for _, command := range []string{"volume compact vg_two/hot-vda", "vg evacuate vg_two --to-vg vg_san"} {
		began := e.must(e.a, "date +%s")
		limited := "journalctl -u virtlvmd --since @" + began + " | grep 'writes are limited'"
		// On a slow machine, the guest outruns only a slower copy.
		holdBack := "until virsh blockjob hot vda --bandwidth 1; do sleep 1; done; until " + limited + "; do sleep 1; done; " +
			"virsh blockjob hot vda --bandwidth 8"
		e.must(e.a, "systemd-run --quiet --collect timeout 600 sh -c "+cluster.Quote(holdBack))
		e.step(e.b, "virtlvm "+command+" --bandwidth 8")
		e.step(e.a, limited)
		e.await(e.a, "virsh blkdeviotune hot vda | grep 'write_iops_sec *: 0'")
	}
	assert.Equal(e, "vg_san/hot-vda", g.systemVolume())
	g.endLoad(pid)
}

// startLoad returns the ID of the process.
func (g *linuxGuest) startLoad() string {
	g.must("dd if=/dev/zero of=/var/load bs=1M count=32 oflag=direct status=none")
	return g.must("nohup python3 -c " + cluster.Quote(load) + " >/var/load.log 2>&1 & echo $!")
}

// endLoad checks that the load has lasted and that no committed row is missing, and deletes the guest.
func (g *linuxGuest) endLoad(pid string) {
	last := g.committed()
	g.must("kill " + pid)
	g.stop()
	g.e.assertCleanVolume(g.host, g.systemVolume(), last)
	g.e.step(g.host, "virtlvm guest delete "+g.name+" --yes")
}

// hugeGuest takes a sparse disk of 16 TiB through its life.
func hugeGuest(e *env) {
	const write = `virsh qemu-monitor-command huge --hmp 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write -f -P %d %dG 1M"'`
	require.NoError(e, e.c.MakeSecond(e.ctx))
	e.must(e.a, "rm -rf /srv/huge; mkdir /srv/huge; systemctl restart virtlvmd")
	defer e.removeLinux("huge")
	for _, command := range []string{
		"virtlvm guest create huge --pxe --size 16T --memory 64M --network default --vg vg_two && virtlvm guest start huge --on kvm-a",
		fmt.Sprintf(write, 7, 16383), "virtlvm snapshot create huge one", fmt.Sprintf(write, 8, 9000),
		"test $(virsh dumpxml huge | grep -c '<max_size') = 2",
		"virtlvm backup create huge --to-dir /srv/huge", "virtlvm snapshot delete huge one",
		"virtlvm guest stop huge --force && virtlvm guest delete huge --yes",
		"virtlvm backup restore huge --dir /srv/huge --to-vg vg_san", "virtlvm guest move huge --to-vg vg_two",
		`v=$(virsh domblklist huge | grep -o 'vg_two/.*'); virtlvm run $v -- qemu-io -r -f qcow2 -c 'read -P 7 16383G 1M' -c 'read -P 8 9000G 1M' /dev/$v`,
		"virtlvm guest delete huge --yes",
	} {
		e.step(e.a, command)
	}
	peak, err := strconv.Atoi(e.step(e.a, "awk '/VmHWM/ { print $2 }' /proc/$(systemctl show -P MainPID virtlvmd)/status"))
	require.NoError(e, err)
	assert.Less(e, peak, 128<<10, "the daemon's peak memory in KiB")
}
