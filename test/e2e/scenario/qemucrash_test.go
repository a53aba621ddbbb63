//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestRegressionQEMUCrash(t *testing.T) {
	run(t,
		scenario{"backup_with_io_thread", backupWithThread, true},
		scenario{"move_with_io_thread", moveWithThread, true},
		scenario{"arrived_paused", arrivedPaused, true},
	)
}

const threadedDir = "/srv/threaded"

// startThreaded starts a paused guest on A with a file as its disk. A SCSI disk belongs to its I/O thread even then.
func (e *env) startThreaded(guest string) {
	e.must(e.a, fmt.Sprintf("mkdir -p -m 755 %s && qemu-img create -q -f qcow2 %[1]s/%s.qcow2 32M", threadedDir, guest))
	e.startThreadedWith(guest, "file", fmt.Sprintf("file='%s/%s.qcow2'", threadedDir, guest))
}

// startThreadedWith is startThreaded for an existing image. source is the attribute that names it.
func (e *env) startThreadedWith(guest, diskType, source string) {
	e.defineWith(e.a, guest, "", fmt.Sprintf(`<controller type='scsi' model='virtio-scsi'/>
		<disk type='%s'><driver type='qcow2' cache='none'/><source %s/><target dev='sda' bus='scsi'/></disk>`, diskType, source))
	e.must(e.a, fmt.Sprintf(`virsh dumpxml %s | sed "s|<os>|<iothreads>1</iothreads>&|; /model='virtio-scsi'/a <driver iothread='1'/>" |
		virsh -q define /dev/stdin && virsh -q start --paused %[1]s`, guest))
}

// backupWithThread keeps a guest alive through backups and a killed job. A real crash is then reported.
func backupWithThread(e *env) {
	const guest, backup = "threaded", "virtlvm backup create threaded --to-dir " + threadedDir
	defer e.must(e.a, "rm -rf "+threadedDir)
	defer e.removeGuests(guest)
	e.startThreaded(guest)
	write := func(pattern int, size string) {
		e.must(e.a, fmt.Sprintf(`virsh qemu-monitor-command %s --hmp 'qemu-io -d scsi0-0-0-0 "write -P %d 0 %s"'`, guest, pattern, size))
	}
	// interrupted runs a command while a slow backup is reading the disk.
	interrupted := func(command string) string {
		return e.must(e.a, fmt.Sprintf(`%s --full --bandwidth 1 2>&1 &
			for _ in $(seq 3000); do grep -q '<domainbackup' /run/libvirt/qemu/%s.xml && break; sleep 0.01; done
			%s; wait`, backup, guest, command))
	}
	write(1, "16M")
	require.Contains(e, e.must(e.a, backup), "created full")
	write(2, "1M")
	require.Contains(e, interrupted("sleep 1; systemctl kill -s KILL 'virtlvm-job-*'"), "failed")
	require.Contains(e, e.must(e.a, backup), "created incremental")
	e.must(e.a, "qemu-io -r -c 'read -P 2 0 1M' -c 'read -P 1 1M 15M' $(ls "+threadedDir+"/threaded/*.qcow2 | tail -1)")
	require.Contains(e, e.must(e.a, "virsh domstate "+guest), "paused")

	out := interrupted("kill -KILL $(cat /run/libvirt/qemu/threaded.pid)")
	require.Contains(e, out, "the QEMU process of guest threaded crashed on "+e.a.Name)
	require.NotContains(e, e.must(e.a, "lvs"), "scratch")
}

// moveWithThread copies a disk to the NBD server of the destination's QEMU.
func moveWithThread(e *env) {
	const guest = "threaded-move"
	for _, h := range e.hosts {
		e.must(h, "mkdir -p -m 755 "+threadedDir+"/to")
		defer e.must(h, "rm -rf "+threadedDir)
	}
	defer e.removeGuests(guest)
	e.startThreaded(guest)
	e.must(e.a, fmt.Sprintf("virtlvm guest move %s --to-host %s --to-dir %s/to", guest, e.b.Name, threadedDir))
	require.Contains(e, e.must(e.b, "virsh domstate "+guest), "paused")
	require.Contains(e, e.must(e.b, "virsh dumpxml --inactive "+guest), "iothread='1'")
}

// arrivedPaused runs commands on a guest whose images are inactive, because it has not run since its last migration.
func arrivedPaused(e *env) {
	const guest = "asleep"
	defer withoutSecond(e.T)
	defer e.removeGuests(guest)
	e.second()
	e.must(e.a, "virtlvm volume create vg_san/asleep --size 8M --format qcow2")
	e.defineWith(e.a, guest, "", `<disk type='block'><driver type='qcow2' cache='none'/><source dev='/dev/vg_san/asleep'/>
		<target dev='vda'/></disk>`)
	e.must(e.a, "virtlvm guest register asleep && virsh -q start --paused asleep")
	from, to := e.a, e.b
	for _, command := range []string{
		"snapshot create asleep one",
		"snapshot delete asleep one --yes",
		"volume resize vg_san/asleep --size 16M",
		"guest move asleep --to-vg " + cluster.Second,
		"guest show asleep",
	} {
		e.must(from, "virtlvm guest migrate asleep --to-host "+to.Name)
		e.must(to, "virtlvm "+command)
		from, to = to, from
	}
	e.must(from, "virtlvm guest migrate asleep --to-host "+to.Name)
	require.Equal(e, "paused", e.must(to, "virsh -q domstate asleep"))
}
