//go:build e2e

package scenario

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestRegressionGrowth(t *testing.T) {
	run(t,
		scenario{"plugged", imageScenario(pluggedHardware), true},
		scenario{"limits", imageScenario(limitsOfGrowth), true},
		scenario{"default_room", imageScenario(defaultRoom), true},
		scenario{"host_dies", imageScenario(hostDiesBeforePlugging), true},
	)
}

func TestLinuxGrowth(t *testing.T) {
	run(t, scenario{"lasts", growthLasts, true})
}

const setGrown = "virtlvm guest set " + imageGuest + " "

// startWithRoom starts a guest with one CPU and 64 MiB on the first host.
func (e *env) startWithRoom() {
	e.must(e.a, fmt.Sprintf("truncate -s 16M %s/disk.raw && virtlvm guest create %s --image %[1]s/disk.raw --vg vg_san --network none "+
		"--memory 64M --max-cpus 3 --max-memory 448M && virtlvm guest start %[2]s --on %s", imageDir, imageGuest, e.a.Name))
}

// assertPlugged compares the CPUs, the mebibytes at boot and those in DIMMs with what QEMU has.
func (e *env) assertPlugged(h *cluster.Host, cpus, base, plugged int) {
	e.Helper()
	summary := e.must(h, "virsh qemu-monitor-command "+imageGuest+` '{"execute":"query-memory-size-summary"}'`)
	assert.Regexp(e, fmt.Sprintf(`"base-memory":%d\b`, base<<20), summary)
	assert.Regexp(e, fmt.Sprintf(`"plugged-memory":%d\b`, plugged<<20), summary)
	assert.Equal(e, strconv.Itoa(cpus), e.must(h, "virsh vcpucount "+imageGuest+" --live --active | xargs"))
}

func (e *env) assertNothingPending(h *cluster.Host, guest string) {
	e.Helper()
	assert.NotContains(e, e.must(h, "virtlvm guest show "+guest), "pending")
}

func pluggedHardware(e *env) {
	e.startWithRoom()
	assert.Contains(e, e.must(e.a, "virsh dumpxml "+imageGuest), "freePageReporting='on'")
	assert.NotContains(e, e.step(e.b, setGrown+"--cpus 2 --memory 192M 2>&1"), "pending")
	assert.Contains(e, e.step(e.b, setGrown+"--cpus 2 --memory 192M"), "nothing changed")
	e.assertPlugged(e.a, 2, 64, 128)

	e.step(e.a, "virtlvm guest migrate "+imageGuest+" --to-host "+e.b.Name)
	e.step(e.b, "virsh managedsave "+imageGuest+" && virtlvm guest start "+imageGuest)
	e.assertPlugged(e.b, 2, 64, 128)
	e.assertNothingPending(e.a, imageGuest)

	// This uses up the room, with which QEMU would refuse to start unless the definition allows for it.
	assert.NotContains(e, e.step(e.a, setGrown+"--cpus 3 --memory 448M 2>&1"), "pending")
	e.step(e.b, "virsh migrate --live --persistent "+imageGuest+" qemu+ssh://"+e.a.Name+"/system")
	e.assertPlugged(e.a, 3, 64, 384)
	e.assertNothingPending(e.a, imageGuest)
	e.step(e.a, "virtlvm guest stop "+imageGuest+" --force && virtlvm guest start "+imageGuest+" --on "+e.b.Name)
	e.assertPlugged(e.b, 3, 448, 0)
	e.assertNothingPending(e.a, imageGuest)
}

func limitsOfGrowth(e *env) {
	e.startWithRoom()
	before := e.must(e.a, "virsh dumpxml --inactive "+imageGuest)
	for options, want := range map[string]string{
		"--max-cpus 100000": "at most 255", "--max-memory 100T": "at most", "--memory 100T": "no host has more than",
		"--cpus 3 --max-cpus 2": "at least 3", "--max-memory 32M": "at least 64M",
	} {
		assert.Contains(e, e.must(e.b, "! "+setGrown+options+" 2>&1"), want)
	}
	require.Equal(e, before, e.must(e.a, "virsh dumpxml --inactive "+imageGuest))

	const module = `<memory model="dimm"><target><size unit="MiB">128</size><node>0</node></target></memory>`
	e.must(e.a, fmt.Sprintf("echo '%s' >%s/dimm.xml && virsh attach-device %s %[2]s/dimm.xml --live --config && "+
		"virsh setvcpus %[3]s 2 --live --config --hotpluggable", module, imageDir, imageGuest))
	e.assertNothingPending(e.a, imageGuest)

	assert.Contains(e, e.step(e.a, setGrown+"--cpus 4 --memory 512M 2>&1"), "CPUs: 4 instead of 3, memory: 512 MiB instead of 448 MiB")
	e.assertPlugged(e.a, 3, 64, 384)
	assert.Contains(e, e.step(e.a, setGrown+"--cpus 1 --memory 128M 2>&1"), "CPUs: 1 instead of 3, memory: 128 MiB instead of 448 MiB")
	e.assertPlugged(e.a, 3, 64, 384)

	e.step(e.a, setGrown+"--max-memory 256G && virtlvm guest reboot "+imageGuest+" --force")
	e.assertPlugged(e.a, 1, 128, 0)
	e.assertNothingPending(e.a, imageGuest)
}

// defaultRoom uses up the room of a guest with default options, which has some only for CPUs.
func defaultRoom(e *env) {
	e.must(e.a, fmt.Sprintf("truncate -s 16M %s/disk.raw && virtlvm guest create %s --image %[1]s/disk.raw --vg vg_san --network none && "+
		"virtlvm guest start %[2]s --on %s", imageDir, imageGuest, e.a.Name))
	assert.NotContains(e, e.step(e.a, setGrown+"--cpus 8 2>&1"), "pending")
	e.step(e.a, "virtlvm guest reboot "+imageGuest+" --force && virtlvm guest migrate "+imageGuest+" --to-host "+e.b.Name)
	e.step(e.b, "virsh managedsave "+imageGuest+" && virtlvm guest start "+imageGuest)
	e.assertPlugged(e.b, 8, 1024, 0)
	e.assertNothingPending(e.a, imageGuest)

	e.step(e.a, setGrown+"--cpus 2 && virtlvm guest reboot "+imageGuest+" --force")
	assert.NotContains(e, e.step(e.a, setGrown+"--cpus 3 2>&1"), "pending")
	e.assertPlugged(e.b, 3, 1024, 0)
}

// hostDiesBeforePlugging suspends QEMU, so that the command cannot get beyond the change of the definition.
func hostDiesBeforePlugging(e *env) {
	e.startWithRoom()
	e.must(e.a, "kill -STOP $(cat /run/libvirt/qemu/"+imageGuest+".pid) && "+setGrown+"--cpus 2 --memory 192M --detach")
	e.await(e.b, "virsh dominfo "+imageGuest+" | grep 'Max memory: *196608 KiB'")
	require.NoError(e, e.a.Kill())
	defer e.rejoin(e.a)

	e.until(e.b, "virtlvm guest start "+imageGuest+" --on "+e.b.Name)
	e.assertPlugged(e.b, 2, 192, 0)
	e.assertNothingPending(e.b, imageGuest)
}

// showHypervisor lets Linux recognize a hypervisor, as it does with KVM, because it ignores the room for CPUs otherwise
// (acpi_is_processor_usable). The only one that an emulated guest can appear to have is VMware's, whose port QEMU provides.
func (e *env) showHypervisor(guest string) {
	const serial = `<sysinfo type="smbios"><system><entry name="serial">VMware-0</entry></system></sysinfo>`
	e.must(e.a, "virsh dumpxml --inactive "+guest+` | sed -e 's|</cpu>|<feature policy="disable" name="hypervisor"/>&|' `+
		`-e 's|</os>|<smbios mode="sysinfo"/>&`+serial+`|' | virsh define /dev/stdin`)
}

// growthLasts lets Linux boot twice. The revert and the restore each have to undo a reduction.
func growthLasts(e *env) {
	const name, backups = "grown", "/srv/grown-backups"
	const reduce = "virtlvm guest set " + name + " --cpus 1 --memory 512M"
	defer e.removeLinux(name)
	e.step(e.a, "virtlvm guest create "+name+" --image "+e.cloudFile(e.a, "debian.qcow2")+" --vg "+cluster.VG+
		" --memory 512M --max-cpus 4 --max-memory 2G --ha --ssh-key "+linuxKey)
	e.showHypervisor(name)
	e.step(e.a, "virtlvm guest start "+name+" --on "+e.a.Name)
	g := e.linux(name).ready()
	assert.Contains(e, g.must("cat /etc/udev/rules.d/80-virtlvm-hotplug.rules"), `SUBSYSTEM=="cpu"`)
	assertGrown := func() {
		e.Helper()
		assert.Equal(e, "2\n1", g.must("grep -c ^processor /proc/cpuinfo; awk '/MemTotal/ { print ($2 > 560 * 1024) }' /proc/meminfo"))
	}

	// This guest has no udev, so the agent brings the CPU online. A slow one can need another attempt.
	grow := "virtlvm guest set " + name + " --cpus 2 --memory 768M && virtlvm guest show " + name + " | grep '2 of its CPUs and 768'"
	e.slowly(func() error {
		_, err := e.b.Must(e.ctx, grow)
		return err
	})
	assertGrown()
	e.assertNothingPending(e.b, name)

	g.must("echo 0 >/sys/devices/system/cpu/cpu1/online")
	e.await(e.b, "virtlvm guest show "+name+" | grep 'CPUs online in the guest: 2 instead of 1'")
	g.must("echo 1 >/sys/devices/system/cpu/cpu1/online")

	e.step(e.a, "virtlvm guest migrate "+name+" --to-host "+e.b.Name)
	g = e.linux(name).ready()
	assertGrown()
	last := g.committed()
	e.step(e.b, "virtlvm snapshot create "+name+" larger")
	e.step(e.b, "mkdir -p "+backups+" && virtlvm backup create "+name+" --to-dir "+backups)
	assertGrown()

	e.step(e.b, "virtlvm guest stop "+name+" --force && "+reduce+" && virtlvm snapshot revert "+name+" larger --yes")
	assert.Regexp(e, `(?s)CPU\(s\): +2\n.*Max memory: +786432 KiB`, e.must(e.b, "virsh dominfo "+name))
	e.step(e.b, reduce+" && virtlvm backup restore "+name+" --dir "+backups+" --yes && rm -r "+backups)
	e.step(e.b, "virtlvm guest start "+name+" --on "+e.b.Name)

	require.NoError(e, e.b.Kill())
	g = g.awaitOn(e.a).ready()
	assertGrown()
	g.assertRows(last)
	e.boot(e.b)
	require.NoError(e, e.b.StartLockspace(e.ctx))
	e.step(e.a, "virtlvm guest stop "+name+" --force && virtlvm guest delete "+name+" --yes")
}
