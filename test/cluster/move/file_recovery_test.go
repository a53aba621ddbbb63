package move

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// endAfterPowerCut turns the death of kvm-a's daemon into that of its host. kvm-b must be able to start the guest
// before that host returns, and the command must end with the disk that kvm-b has used.
func (m fileMove) endAfterPowerCut(w *rig.Work) {
	t := m.T
	var recovered, onCopy bool
	w.Restart = func() {
		// The rig turns a death inside lvcreate into an error, so the move goes on as for a guest that cannot have a record.
		if strings.HasPrefix(m.Kill.Hit, "lvcreate") {
			m.A.StartDaemon()
			return
		}

		m.A.PowerCut()
		m.Expire()

		require.NoError(t, recoverVM1(m.B))
		recovered = true
		onCopy = strings.Contains(cluster.HostFile(m.B, "/etc/libvirt/qemu/vm1.xml"), m.to)
		if !onCopy {
			require.FileExists(t, m.from)
		}
		require.NoError(t, m.B.Virt.Start(ctx, "vm1"))
		require.NoError(t, m.B.Virt.Destroy(ctx, "vm1"))

		m.BootA()
		w.Command.Rebooted = true
	}

	verdict := w.End()
	if recovered {
		require.Equal(t, onCopy, verdict.Outcome == command.Done, verdict.Reason)
	}
	m.verify(verdict)
}

func TestRecoveryGivesAWithdrawnFileItsNameBack(t *testing.T) {
	suite.Ordinary(t)
	m := newFileMove(rig.New(t), "file to volume")
	w := m.copied()
	m.Kill.Arm(0, "Retag vg_two/vm1[virtlvm.pivot=kvm-a-7] []", false)
	m.endAfterPowerCut(w)
	require.NotEmpty(t, m.Kill.Hit)
}

func TestOfflineMoveFromAFileSurvivesPowerCuts(t *testing.T) {
	suite.Sweep(t)
	var m fileMove
	var w *rig.Work
	copyFile := func(r *rig.Rig) {
		m = newFileMove(r, "file to volume")
		w = m.copied()
	}
	rig.EachCrash(t, copyFile, func(*testing.T, *rig.Rig) { m.endAfterPowerCut(w) })
}

// The reason for an abort passes after the copy has been zeroed, but before it is removed.
func TestAbortedMoveNeverCommitsAZeroedCopy(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.ZeroFirst = "vg_two"
	m := newFileMove(r, "file to volume")
	w := m.copied()
	f, err := os.Open(m.from)
	require.NoError(t, err)
	require.NoError(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 101, Len: 1}))
	cluster.AddFault(t, r.Cluster, san.Fault{Kind: san.FaultExit, Tool: "lvremove", Volume: "vg_two/vm1", Times: 1})
	require.Equal(t, command.NotYet, w.Tries(1).Outcome)
	require.NoError(t, f.Close())

	v := w.End()
	require.Equal(t, command.NotDone, v.Outcome, v.Reason)
	m.verify(v)
}
