//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestOutagesHalfDead(t *testing.T) {
	minutes.run(t,
		scenario{"foreign_signal", foreignSignal, true},
		scenario{"signal_with_full_log", signalWithFullLog, true},
		scenario{"hung_qemu", hungQEMU, true},
		scenario{"hung_libvirt", hungLibvirt, true},
		scenario{"reboot_during_drain", rebootDuringDrain, true},
		scenario{"reboot_during_virsh_jobs", rebootDuringVirshJobs, true},
		scenario{"reboot_with_hung_guest", rebootWithHungGuest, true},
	)
}

// startProtected starts a new guest with a raw disk on kvm-a, and returns the PID of its QEMU.
func (e *env) startProtected(guest string) string {
	e.alarmGuest(guest, "", e.volumeDisk(guest))
	e.must(e.a, fmt.Sprintf("virtlvm guest register %s && virtlvm ha enable %[1]s && virsh -q start %[1]s", guest))
	return e.must(e.a, "cat /run/libvirt/qemu/"+guest+".pid")
}

func foreignSignal(e *env) {
	defer e.removeGuests("al-")
	e.must(e.a, "kill -TERM "+e.startProtected("al-killed"))
	e.until(e.a, "virtlvm status | grep 'restarted al-killed.*crashed'")

	// libvirt sends the same signal after a power-off.
	e.until(e.a, "virsh qemu-monitor-command al-killed --hmp 'o /h 0x604 0x2000'; virtlvm ha status | grep 'al-killed.* stopped'")
}

// signalWithFullLog leaves nothing to tell a signal from a shutdown.
func signalWithFullLog(e *env) {
	const logs = "/var/log/libvirt/qemu"
	defer e.removeGuests("al-")
	e.must(e.a, "mount -t tmpfs -o size=256k tmpfs "+logs)
	defer e.must(e.a, "umount -l "+logs)
	pid := e.startProtected("al-unlogged")
	e.must(e.a, "cd "+logs+"; cat /dev/zero >filler; yes '' >>al-unlogged.log; kill -TERM "+pid)
	e.until(e.b, "virtlvm alarm list | grep 'al-unlogged.*a signal may have ended it'")
	e.must(e.a, "virtlvm guest stop al-unlogged")
	e.until(e.b, "! virtlvm alarm list | grep al-unlogged")
}

func hungQEMU(e *env) {
	defer e.removeGuests("al-")
	pid := e.startProtected("al-hung")
	saving := e.startProtected("al-saving")
	e.must(e.a, "kill -STOP "+pid+" "+saving+" && systemd-run -q --collect virsh managedsave al-saving")
	e.until(e.b, "virtlvm alarm list | grep 'guest al-hung does not answer'")
	e.until(e.b, "virtlvm alarm list | grep 'guest al-saving does not answer'")
	e.must(e.a, "kill -CONT "+pid+" "+saving)
	e.until(e.b, "! virtlvm alarm list | grep -e al-hung -e al-saving")
}

func hungLibvirt(e *env) {
	defer e.removeGuests("al-")
	qemu := e.startProtected("al-orphan")
	libvirt := e.must(e.a, "systemctl show -P MainPID "+e.a.Libvirt())
	e.must(e.a, "kill -STOP "+libvirt+" && kill -KILL "+qemu)
	defer e.until(e.a, "kill -CONT "+libvirt+" && virsh -q domstate al-orphan | grep -x 'shut off'")
	e.until(e.b, "virsh -q domstate al-orphan | grep -x running")
	e.until(e.b, "virtlvm alarm list | grep libvirt/kvm-a")
	assert.Regexp(e, `kvm-a +degraded`, e.step(e.b, "virtlvm ha status || true"))
}

func rebootDuringDrain(e *env) {
	const slowArrival = "/etc/libvirt/hooks/qemu.d/zz-slow"
	defer e.removeGuests("al-")
	e.startProtected("al-first")
	e.startProtected("al-second")
	e.must(e.b, `printf '#!/bin/sh\n[ $2 != started ] || sleep 15\n' | install -D /dev/stdin `+slowArrival)
	defer e.must(e.b, "rm "+slowArrival)
	e.must(e.a, "systemctl enable --now virtlvm-shutdown && virtlvm host drain kvm-a --parallel 1 --detach")
	e.goesDown(e.a)
	for _, guest := range []string{"al-first", "al-second"} {
		assert.Equal(e, "running (migrated)", e.must(e.b, "virsh -q domstate --reason "+guest))
	}
	e.boot(e.a)
	e.until(e.a, "systemctl disable --now virtlvm-shutdown && virtlvm host restore kvm-a")
}

func rebootDuringVirshJobs(e *env) {
	const copied = "/var/lib/libvirt/images/al-copied"
	defer e.removeGuests("al-")
	e.startProtected("al-copied")
	e.startProtected("al-exported")
	e.must(e.a, "virsh blockcopy al-copied vda "+copied+" --transient-job --bytes --bandwidth 65536")
	export := "<domainbackup mode='pull'><server transport='unix' socket='/tmp/al-exported'/><disks>" +
		"<disk name='vda' type='file'><scratch file='" + copied + ".scratch'/></disk></disks></domainbackup>"
	e.must(e.a, "echo "+cluster.Quote(export)+" | virsh backup-begin al-exported /dev/stdin")
	e.must(e.a, "systemctl enable --now virtlvm-shutdown")

	e.goesDown(e.a)
	for _, guest := range []string{"al-copied", "al-exported"} {
		assert.Equal(e, "running (migrated)", e.must(e.b, "virsh -q domstate --reason "+guest))
	}
	e.until(e.b, "! lvs -o lv_tags vg_san | grep virtlvm.switching")
	e.boot(e.a)
	e.until(e.a, "rm -f "+copied+" && systemctl disable --now virtlvm-shutdown && virtlvm host restore kvm-a")
}

// rebootWithHungGuest has kvm-b refuse a guest three times, while the migration of another one never ends.
func rebootWithHungGuest(e *env) {
	const refusal = "/etc/libvirt/hooks/qemu.d/zz-refuse"
	defer e.removeGuests("al-")
	e.startProtected("al-refused")
	hung := e.startProtected("al-stuck")
	script := "#!/bin/sh\n[ $1.$2 = al-refused.prepare ] || exit 0\necho >>/run/refusals\n[ $(wc -l </run/refusals) -gt 3 ]\n"
	e.must(e.b, "printf %s "+cluster.Quote(script)+" | install -D /dev/stdin "+refusal)
	defer e.must(e.b, "rm -f /run/refusals "+refusal)
	e.must(e.a, "systemctl enable --now virtlvm-shutdown && kill -STOP "+hung+" && systemctl reboot")
	e.until(e.b, "virsh -q domstate --reason al-refused | grep running")
	assert.Equal(e, "running (migrated)", e.must(e.b, "virsh -q domstate --reason al-refused"))
	require.NoError(e, e.a.Kill())
	e.until(e.b, "virsh -q domstate al-stuck | grep -x running")
	e.boot(e.a)
	e.until(e.a, "systemctl disable --now virtlvm-shutdown && virtlvm host restore kvm-a")
}
