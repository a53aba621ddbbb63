//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestLossRetraction covers a destination that has announced its takeover, and then cannot resume the guest.
func TestLossRetraction(t *testing.T) {
	run(t,
		scenario{"cannot_continue", cannotContinue, true},
		scenario{"late_retraction", lateRetraction, true},
	)
}

var strandedDisk = cluster.Volume{Group: cluster.VG, Name: "stranded-vda"}

const (
	strandedPID = "cat /run/libvirt/qemu/stranded.pid"
	// breakStrandedDisk makes QEMU's 'cont' fail, as after the loss of a path.
	breakStrandedDisk = "dmsetup wipe_table " + cluster.VG + "-stranded--vda"
)

// startStranded starts a guest on kvm-a whose qcow2 disk has a pattern and a dirty bitmap, and returns the PID of its QEMU.
func (e *env) startStranded() string {
	e.must(e.a, "truncate -s 8M /srv/stranded.raw && "+
		"virtlvm guest create stranded --image /srv/stranded.raw --vg vg_san --memory 48M --network none && rm /srv/stranded.raw")
	e.start(e.a, "stranded")
	e.must(e.a, "virsh checkpoint-create-as stranded first && virsh checkpoint-delete stranded first --metadata")
	require.NoError(e, e.a.WriteDisk(e.ctx, "stranded", 0, 1, 1<<20, 1<<20))
	return e.must(e.a, strandedPID)
}

// strandedContinues checks that the same QEMU runs on kvm-a, and that it has and writes its disk.
func (e *env) strandedContinues(pid string) {
	e.Helper()
	e.succeeds(e.a, "virsh -q domstate stranded | grep running")
	require.Equal(e, pid, e.must(e.a, strandedPID))
	e.succeeds(e.b, "test ! -e "+strandedDisk.Path())
	e.succeeds(e.a, "virtlvm status | grep 'exclusive, 0 shared'")
	require.NoError(e, e.a.WriteDisk(e.ctx, "stranded", 0, 2, 2<<20, 1<<20))
	require.NoError(e, e.a.CheckDisk(e.ctx, strandedDisk, "qcow2", 1, 1<<20, 1<<20))
	require.NoError(e, e.a.CheckDisk(e.ctx, strandedDisk, "qcow2", 2, 2<<20, 1<<20))
	e.succeeds(e.a, "! virtlvm status | grep -vE '^ *- [0-9]{4}-' | grep -E 'stale|paused|shared by'")
}

// cannotContinue: 'guest migrate' ends with QEMU's error, and libvirt resumes the source.
func cannotContinue(e *env) {
	defer e.removeGuests("stranded")
	pid := e.startStranded()
	undo := e.throttle(e.a)
	defer undo()

	e.must(e.a, "rm -f /run/migrate.*")
	e.must(e.a, "systemd-run -qG sh -c 'virtlvm guest migrate stranded kvm-b >/run/migrate.out 2>&1; touch /run/migrate.done'")
	e.succeeds(e.a, "virsh -q domjobinfo stranded | grep 'Memory processed'")
	e.must(e.b, breakStrandedDisk)
	undo()
	e.succeeds(e.a, "test -e /run/migrate.done")

	require.Regexp(e, `stranded is still on kvm-a: .*'cont'`, e.must(e.a, "cat /run/migrate.out"))
	e.strandedContinues(pid)
}

// lateRetraction: the destination's daemon is down, so the source is isolated before it learns that the guest never ran.
func lateRetraction(e *env) {
	defer e.removeGuests("stranded")
	restart := func() { e.must(e.b, "systemctl unmask -q "+units+" && systemctl start "+units) }
	defer restart()
	pid := e.startStranded()

	failed := e.whileMoving(e.a, e.b, "stranded", func(speedUp func()) {
		e.must(e.b, "systemctl mask --now -q "+units+" && "+breakStrandedDisk)
		speedUp()
	})
	require.Contains(e, failed.Stderr, "'cont'")
	require.Equal(e, "paused", e.must(e.a, "virsh -q domstate stranded"))
	e.succeeds(e.a, "virtlvm status | grep 'isolated from its volumes'")

	restart()
	e.strandedContinues(pid)
}
