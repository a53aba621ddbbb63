//go:build e2e

package scenario

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestLossGate covers the switchover of a migration, and what must work without virtlvmd.
func TestLossGate(t *testing.T) {
	run(t,
		scenario{"lost_reply", lostReply, true},
		scenario{"lost_reply_suspended", lostReplySuspended, true},
		scenario{"lost_reply_without_disk", lostReplyWithoutDisk, true},
		scenario{"full_run", lostReplyWithFullRun, true},
		scenario{"full_run_cancelled", cancelledWithFullRun, true},
		scenario{"unsafe_cache", unsafeCache, true},
		scenario{"gate_without_daemon", gateWithoutDaemon, true},
		scenario{"killed_fork", killedFork, true},
	)
}

// cutDaemons keeps the daemons from reaching each other, and leaves libvirt's connections alone.
func (e *env) cutDaemons() (mend func()) {
	e.Helper()
	for _, h := range e.hosts {
		e.must(h, "mv /run/virtlvm/peer.sock /run/virtlvm/peer.away; pkill -f '[v]irtlvm relay' || true")
	}
	return func() {
		for _, h := range e.hosts {
			if h.Running() {
				e.must(h, "cd /run/virtlvm; test ! -e peer.away || mv peer.away peer.sock")
			}
		}
	}
}

// lostReply: libvirt cannot resume the source while that has neither a daemon nor a connection to the destination.
func lostReply(e *env) {
	guest, v := e.running()
	defer e.comeBack()
	e.loseFinishAfter(guest, "$ssh", func() { e.must(e.a, "systemctl mask --now -q "+units) })
	require.Equal(e, "paused", e.must(e.a, "virsh -q domstate "+guest))
	require.Contains(e, e.must(e.a, "! virsh resume "+guest+" 2>&1"), "this copy is stale")
	require.Contains(e, e.must(e.a, "dmsetup table "+cluster.VG+"-"+v.Name), " error")
	require.Contains(e, e.must(e.a, "vgs -o vg_tags "+cluster.VG), "virtlvm.resumed=kvm-a/")
	e.counts(e.b, v)

	e.comeBack()
	e.succeeds(e.a, "virtlvm status | grep 'virsh destroy "+guest+"'")
	e.succeeds(e.a, "vgs -o vg_tags "+cluster.VG+" >/tmp/tags && ! grep virtlvm.resumed /tmp/tags")
	e.destroy(e.a, guest)
	e.over(e.b, guest, v)
}

// lostReplyWithoutDisk is lostReply for a guest that has only an NVDIMM on a volume, so that libvirt names no image to the gate.
func lostReplyWithoutDisk(e *env) {
	const guest = "vm1"
	nvdimm := "<memory model='nvdimm' access='shared'><source><path>/dev/" + cluster.VG + "/" + e.one.Name + "</path></source>" +
		"<target><size unit='MiB'>2</size><node>0</node></target></memory>"
	numa := "<maxMemory slots='1' unit='GiB'>1</maxMemory>" +
		"<cpu><numa><cell cpus='0' memory='48' unit='MiB'/></numa></cpu>"
	e.define(cluster.Guest{Name: guest}, e.a)
	e.must(e.a, "virsh dumpxml "+guest+` | sed -e '/<cpu /,/<\/cpu>/d' `+
		`-e "s|<devices>|`+numa+"&"+nvdimm+`|" | virsh define /dev/stdin`)
	e.start(e.a, guest)
	e.holds(e.a, e.one, cluster.ModeEX)

	defer e.comeBack()
	e.loseFinishAfter(guest, "$ssh", func() { e.must(e.a, "systemctl mask --now -q "+units) })
	require.Equal(e, "paused", e.must(e.a, "virsh -q domstate "+guest))
	require.Contains(e, e.must(e.a, "! virsh resume "+guest+" 2>&1"), "may have run on kvm-b")

	e.comeBack()
	e.succeeds(e.a, "virtlvm status | grep 'virsh destroy "+guest+"'")
	e.destroy(e.a, guest)
	e.alone(e.b, e.one)
	e.destroy(e.b, guest)
	e.released(e.one)
}

// lostReplySuspended: the SAN alone shows that the copy of 'virsh migrate --suspend' never ran, and the source continues.
func lostReplySuspended(e *env) {
	guest, v := e.running()
	mend := func() {}
	defer func() { mend() }()
	e.loseFinishAfter(guest, "$ssh", func() { mend = e.cutDaemons() }, "--suspend")
	require.Contains(e, e.must(e.a, "! virsh resume "+guest+" 2>&1"), "may have run on kvm-b")
	e.succeeds(e.a, "virtlvm status | grep 'cannot be queried'")

	e.destroy(e.b, guest)
	e.succeeds(e.a, "virsh -q domstate "+guest+" | grep running")
	mend()
	e.over(e.a, guest, v)
}

// fillRun leaves no room in /run on kvm-a.
func (e *env) fillRun() {
	e.must(e.a, `mount -o remount,size=$(($(df --output=used /run | tail -1) + 65536))k /run && ! cat /dev/zero >/run/filler`)
}

func (e *env) emptyRun() {
	_, err := e.a.Run(context.WithoutCancel(e.ctx), "rm -f /run/filler")
	assert.NoError(e, err)
}

// lostReplyWithFullRun: the source stays paused although its status file still shows the transfer, and is isolated later.
func lostReplyWithFullRun(e *env) {
	guest, v := e.running()
	defer e.emptyRun()
	e.loseFinishOf(guest, "$ssh", func(speedUp func()) {
		e.fillRun()
		speedUp()
		e.succeeds(e.a, "virsh -q domstate "+guest+" | grep paused")
		e.pause(10 * time.Second) // virsh sends Finish next
		e.must(e.a, `grep "phase='perform3'" /run/libvirt/qemu/`+guest+".xml")
	})
	require.Equal(e, "paused", e.must(e.a, "virsh -q domstate "+guest))
	e.counts(e.b, v)

	e.emptyRun()
	e.awaitRefresh(guest)
	e.succeeds(e.a, "virtlvm status | grep 'virsh destroy "+guest+"'")
	require.Contains(e, e.must(e.a, "dmsetup table "+cluster.VG+"-"+v.Name), " error")
	require.Contains(e, e.must(e.a, "! virsh resume "+guest+" 2>&1"), "this copy is stale")
	e.destroy(e.a, guest)
	e.over(e.b, guest, v)
}

// cancelledWithFullRun: a source that the gate could not let continue resumes once /run has room again.
func cancelledWithFullRun(e *env) {
	guest, v := e.running()
	defer e.emptyRun()
	cancelled := e.whileMovingWith(e.a, e.b, guest, []string{"migrate"}, func(func()) { // not live, so the guest is paused
		e.fillRun()
		e.must(e.a, "virsh domjobabort "+guest)
	})
	require.NotZero(e, cancelled.Exit)
	require.Equal(e, "paused", e.must(e.a, "virsh -q domstate "+guest))

	e.emptyRun()
	e.awaitRefresh(guest)
	e.succeeds(e.a, "virsh -q domstate "+guest+" | grep running")
	e.over(e.a, guest, v)
}

// awaitRefresh waits until the status file on kvm-a no longer shows a migration.
func (e *env) awaitRefresh(guest string) {
	require.NoError(e, cluster.Eventually(e.ctx, 10*time.Minute, func() error {
		_, err := e.a.Must(e.ctx, "! grep perform3 /run/libvirt/qemu/"+guest+".xml")
		return err
	}))
}

// unsafeCache: libvirt would migrate a guest whose flushes QEMU ignores.
func unsafeCache(e *env) {
	e.define(disk("vm1", e.one), e.a, e.b)
	e.must(e.a, `virsh dumpxml vm1 | sed "s/cache='none'/cache='unsafe'/" >/root/unsafe.xml && virsh -q define /root/unsafe.xml`)
	defer e.define(disk("vm1", e.one), e.a)
	e.start(e.a, "vm1")
	const reason = "has cache mode unsafe"
	require.Contains(e, e.must(e.a, "virtlvm guest show vm1"), reason)
	require.Contains(e, e.migrate(e.a, e.b, "vm1").Stderr, reason)
	e.over(e.a, "vm1", e.one)
}

// gateWithoutDaemon: a guest pauses and resumes while virtlvmd hangs, also after the gate was killed.
func gateWithoutDaemon(e *env) {
	guest, v := e.running()
	require.Zero(e, e.migrate(e.a, e.b, guest).Exit)
	e.alone(e.b, v)
	pid := e.must(e.b, "systemctl show -P MainPID virtlvmd")
	require.NotEqual(e, "0", pid)
	thaw := func() {
		_, err := e.b.Run(context.WithoutCancel(e.ctx), "kill -CONT "+pid) // its watchdog may have replaced it
		assert.NoError(e, err)
	}
	defer thaw()
	e.must(e.b, "kill -STOP "+pid)
	e.must(e.b, "virsh suspend "+guest+" && virsh resume "+guest)
	e.must(e.b, "virsh suspend "+guest+" && systemctl kill -s KILL virtlockd")
	e.pause(5 * time.Second)
	e.must(e.b, "virsh resume "+guest)
	e.counts(e.b, v)
	thaw()
	e.over(e.b, guest, v)
}

// killedFork: 'guest start' succeeds although libvirt's fork for QEMU is killed in the lock driver, as it is after a deadlock.
// A stopped gate holds the fork there.
func killedFork(e *env) {
	const start = `gate=$(systemctl show -P MainPID virtlockd); [ $gate != 0 ]
trap 'kill -CONT $gate' EXIT
kill -STOP $gate
virtlvm guest start forked --on kvm-a &
until [ -s /run/libvirt/qemu/forked.pid ]; do kill -0 $!; sleep 0.1; done
kill -KILL $(cat /run/libvirt/qemu/forked.pid)
kill -CONT $gate
wait $!`
	require.NoError(e, e.a.WriteFile(e.ctx, "/root/idle.img", cluster.IdleBootSector()))
	defer e.removeGuests("forked")
	e.must(e.a, "virtlvm guest create forked --image /root/idle.img --size 8M --memory 32M --network none; rm /root/idle.img")
	e.must(e.a, "systemctl start virtlockd")

	e.step(e.a, start)
	require.Equal(e, "running (booted)", e.must(e.a, "virsh -q domstate --reason forked"))

	e.must(e.a, "virsh managedsave forked")
	e.step(e.a, start)
	require.Equal(e, "running (restored)", e.must(e.a, "virsh -q domstate --reason forked"))
}
