//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
)

// TestPlatform covers what differs between distributions, and the self-test with which users check their own.
func TestPlatform(t *testing.T) {
	run(t,
		scenario{"selftest", selftestPasses, true},
		scenario{"selftest_blocked_port", selftestBlockedPort, true},
		scenario{"interrupted_test", selftestInterrupted, true},
		scenario{"foreign_backup", foreignBackup, true},
		scenario{"throttle_filters", throttleFilters, true},
		scenario{"daemons_restart", daemonsRestart, true},
	)
}

// foreignBackup restores a backup whose QEMU, machine type, firmware and accounts the host does not have.
func foreignBackup(e *env) {
	const dir = "/srv/foreign"
	defer e.must(e.a, "rm -rf "+dir)
	defer e.removeGuests("foreign")
	e.must(e.a, `set -e; mkdir -p `+dir+` /usr/share/edk2/ovmf
		cp /usr/share/OVMF/OVMF_CODE_4M.fd /usr/share/edk2/ovmf/OVMF_CODE.fd
		cp /usr/share/OVMF/OVMF_VARS_4M.fd /usr/share/edk2/ovmf/OVMF_VARS.fd
		ln -sf /usr/bin/qemu-system-x86_64 /usr/libexec/qemu-kvm
		useradd --system qemu
		virtlvm volume create vg_san/foreign --size 8M`)
	e.defineWith(e.a, "foreign", `<loader readonly='yes' type='pflash'>/usr/share/edk2/ovmf/OVMF_CODE.fd</loader>
		<nvram template='/usr/share/edk2/ovmf/OVMF_VARS.fd'>/var/lib/libvirt/qemu/nvram/foreign_VARS.fd</nvram>`,
		`<emulator>/usr/libexec/qemu-kvm</emulator>
		<disk type='block'><driver type='raw' cache='none'/><source dev='/dev/vg_san/foreign'/><target dev='vda'/></disk>`)
	// libvirt would not define the machine type and the label, but it loads them.
	e.must(e.a, `set -e; install -o qemu -g qemu -m 600 /usr/share/OVMF/OVMF_VARS_4M.ms.fd /var/lib/libvirt/qemu/nvram/foreign_VARS.fd
		sed -i "s/pc-i440fx-[0-9.]*/pc-i440fx-rhel7.6.0/; s|</devices>|&<seclabel type='dynamic' model='selinux'/>|" /etc/libvirt/qemu/foreign.xml
		systemctl restart `+e.a.Libvirt()+`
		virtlvm backup create foreign --to-dir `+dir+`
		virtlvm guest delete foreign --yes
		userdel qemu; rm -r /usr/libexec/qemu-kvm /usr/share/edk2`)

	assert.Contains(e, e.step(e.a, "virtlvm backup test foreign --dir "+dir+" --boot-timeout 2s"), "instead of pc-i440fx-rhel7.6.0")
	for _, restore := range []struct{ guest, options string }{{"foreign", ""}, {"foreign2", "--name foreign2"}} {
		out := e.step(e.a, fmt.Sprintf("virtlvm backup restore foreign --dir %s %s", dir, restore.options))
		assert.Regexp(e, "instead of pc-i440fx-rhel7.6.0, the UEFI firmware of this host.*labels for selinux", out)
		e.must(e.a, fmt.Sprintf("cmp /usr/share/OVMF/OVMF_VARS_4M.ms.fd /var/lib/libvirt/qemu/nvram/%s_VARS.fd", restore.guest))
		e.must(e.a, "virsh start --paused "+restore.guest)
	}
}

// daemonsRestart runs commands that need each driver, after libvirt's daemons have restarted and after they have exited.
func daemonsRestart(e *env) {
	const guest = "restarted"
	defer e.definePool()()
	defer e.removeGuests(guest)
	e.must(e.a, "virsh pool-start san")
	e.must(e.a, "head -c 1M /dev/zero >/root/blank.img && virtlvm guest create "+guest+" --image /root/blank.img --memory 64M --vg vg_san && rm /root/blank.img")
	e.define(poolGuest("vm1"), e.a, e.b)
	for _, action := range []string{"try-restart", "stop"} { // a socket starts a stopped daemon again, as after its idle exit
		for _, command := range []string{
			"virtlvm guest start " + guest + " --on kvm-a",
			"virsh start vm1",
			"virtlvm guest migrate vm1 kvm-b",
			"virtlvm guest migrate " + guest + " kvm-b",
			"virtlvm snapshot create " + guest,
			"virtlvm guest set " + guest + " --add-network default",
			"{ timeout 3 virtlvm guest console " + guest + " </dev/null; [ $? = 0 -o $? = 124 ]; }",
			"virtlvm guest stop vm1 --force",
			"virtlvm guest stop " + guest + " --force",
		} {
			for _, h := range e.hosts {
				daemons := "libvirtd.service"
				if h.Modular() {
					daemons = "virt{qemu,storage,secret,network,proxy}d.service"
				}
				e.must(h, fmt.Sprintf("systemctl reset-failed; systemctl -q %s %s", action, daemons))
			}
			e.must(e.a, command)
		}
		e.released(e.one)
	}
}

// throttleFilters moves a disk whose guest outruns the copy, and for which libvirt 11.2 and later refuse <iotune>. Earlier
// ones ignore the filter.
func throttleFilters(e *env) {
	const limited = `virsh qemu-monitor-command filtered '{"execute": "query-block"}' | grep -q virtlvm-limit`
	defer withoutSecond(e.T)
	defer e.removeGuests("filtered")
	e.second()
	e.must(e.a, "virtlvm volume create vg_san/filtered --size 16M")
	e.defineWith(e.a, "filtered", "", `<disk type='block'><driver type='raw' cache='none'/><source dev='/dev/vg_san/filtered'/>
		<target dev='vda'/></disk>`)
	e.must(e.a, `virsh dumpxml filtered | sed "s|<target dev='vda'|<throttlefilters><throttlefilter group='own'/></throttlefilters>&|
		s|<os>|<throttlegroups><throttlegroup><total_iops_sec>50000</total_iops_sec><group_name>own</group_name></throttlegroup></throttlegroups>&|" |
		virsh -q define /dev/stdin && virsh -q start --paused filtered`)
	e.step(e.a, `virtlvm volume move vg_san/filtered --to-vg vg_two --bandwidth 1 &
		for _ in $(seq 600); do
			`+limited+` && wait $! && exit
			virsh qemu-monitor-command filtered --hmp 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write -P 1 0 8M"' >/dev/null
			sleep 0.5
		done; exit 1`)
	e.until(e.a, "! "+limited)
}
