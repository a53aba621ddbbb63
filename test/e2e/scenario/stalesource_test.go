//go:build e2e

package scenario

import (
	"context"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// staleSource: a source without the gate is isolated and stays paused once the destination runs the guest, whether
// libvirt leaves it paused or resumes it.
func staleSource(e *env) {
	e.must(e.a, "virtlvm setup --gate off --yes")
	defer e.must(e.a, "virtlvm setup --gate on --yes")
	fenced := func(guest string, v cluster.Volume) {
		e.Helper()
		e.succeeds(e.a, "dmsetup table "+cluster.VG+"-"+v.Name+" | grep ' error' && virsh -q domstate "+guest+" | grep paused")
		e.succeeds(e.a, "virtlvm status | grep 'isolated from its volumes'")
		e.must(e.b, "dmsetup table "+cluster.VG+"-"+v.Name+" | grep ' linear' && virsh -q domstate "+guest+" | grep running")
		e.holds(e.a, v, cluster.ModeSH)
	}

	// Without virsh, nothing tells the source how the migration ended.
	guest, v := e.running()
	e.loseFinish(guest, "$virsh $ssh")
	fenced(guest, v)
	e.must(e.a, "! virtlvm guest resume "+guest+" --host "+e.a.Name)
	fenced(guest, v)
	r, err := e.a.Virsh(e.ctx, "resume", guest)
	require.NoError(e, err)
	e.Logf("virsh resume of the stale domain: exit %d %s", r.Exit, r.Output())
	fenced(guest, v)
	e.destroy(e.a, guest)
	e.over(e.b, guest, v)

	// Without its connection, virsh assumes that the migration failed and resumes the source.
	e.start(e.a, guest)
	e.loseFinish(guest, "$ssh")
	fenced(guest, v)
	e.Logf("%s", e.must(e.a, "journalctl -q -b -u virtlvmd --no-pager -o short-precise | grep 'pause of a stale' | tail -n 2; virtlvm guest handoff "+guest))
	e.destroy(e.a, guest)
	e.alone(e.b, v) // both copies wrote for a moment, so the counters prove nothing
	e.destroy(e.b, guest)
	e.released(v)
}

// succeeds waits until a command succeeds on a host.
func (e *env) succeeds(h *cluster.Host, command string) {
	e.Helper()
	require.NoError(e, cluster.Eventually(e.ctx, 3*time.Minute, func() error {
		_, err := h.Must(e.ctx, command)
		return err
	}))
}

// loseFinish migrates a guest to kvm-b and withholds the reply to libvirt's Finish call from virsh. Once the guest runs
// there, it kills the victims: $virsh, its $ssh, or both.
func (e *env) loseFinish(guest, victims string) {
	e.Helper()
	e.loseFinishAfter(guest, victims, func() {})
}

// loseFinishAfter is loseFinish with a disturbance just before the Finish call, and with options for virsh migrate.
func (e *env) loseFinishAfter(guest, victims string, disturb func(), options ...string) {
	e.Helper()
	e.loseFinishOf(guest, victims, func(speedUp func()) {
		speedUp()
		e.succeeds(e.a, "grep -q perform3_done /run/libvirt/qemu/"+guest+".xml")
		e.pause(10 * time.Second) // virsh sends Finish next
		disturb()
	}, options...)
}

// loseFinishOf is loseFinish for a caller that ends the slow transfer itself, and returns once virsh has sent Finish.
func (e *env) loseFinishOf(guest, victims string, transfer func(speedUp func()), options ...string) {
	e.Helper()
	const pids = `virsh=$(pgrep -f '^virsh .* migrate') && ssh=$(pgrep -x -P "$virsh" ssh) && `
	libvirtd := e.must(e.b, "systemctl show -P MainPID "+e.b.Libvirt())
	require.NotEqual(e, "0", libvirtd)
	defer func() { // a failure must leave nothing stopped
		ctx := context.WithoutCancel(e.ctx)
		_, _ = e.b.Run(ctx, "kill -CONT "+libvirtd)
		_, _ = e.a.Run(ctx, pids+"kill -KILL $virsh $ssh")
	}()
	// With keepalives, virsh would give up on the stopped libvirtd.
	virsh := append([]string{"--keepalive-interval=0", "migrate", "--live"}, options...)
	r := e.whileMovingWith(e.a, e.b, guest, virsh, func(undo func()) {
		// QEMU receives the memory without libvirtd, and the Finish call waits in libvirtd's socket.
		e.must(e.b, "kill -STOP "+libvirtd)
		transfer(undo)
		e.must(e.a, pids+"kill -STOP $ssh")
		e.must(e.b, "kill -CONT "+libvirtd)
		e.succeeds(e.b, "virsh -q domstate --reason "+guest+" | grep -E 'running|user'")
		e.must(e.a, pids+"kill -KILL "+victims)
	})
	require.NotZero(e, r.Exit, "the migration succeeded")
}
