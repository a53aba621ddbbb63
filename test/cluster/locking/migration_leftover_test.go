package locking

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// leftOver migrates vm1, and leaves it on the source as well: the client dies between the
// switch and its confirmation.
func leftOver(t *testing.T, a, b *cluster.Host) {
	t.Helper()
	err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: failAt(fakevirt.StepSwitched, fakevirt.ErrClientGone)})
	require.ErrorIs(t, err, fakevirt.ErrClientGone)
}

// leftOverWithout is leftOver while the daemon of one of them is down.
func leftOverWithout(t *testing.T, a, b, down *cluster.Host) {
	t.Helper()
	err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		switch s {
		case fakevirt.StepPerforming:
			down.StopDaemon()
		case fakevirt.StepSwitched:
			return fakevirt.ErrClientGone
		}
		return nil
	}})
	require.ErrorIs(t, err, fakevirt.ErrClientGone)
}

// problem waits until a host reports one problem, which contains a text.
func problem(t *testing.T, h *cluster.Host, text string) {
	t.Helper()
	require.Eventually(t, func() bool {
		h.Engine().Kick()
		p := h.Engine().Status(ctx).Problems
		return len(p) == 1 && strings.Contains(p[0], text)
	}, time.Minute, 20*time.Millisecond, "%q in %v", text, h.Engine().Status(ctx).Problems)
}

// target of the table of vm1's volume on a host, such as "linear".
func target(t *testing.T, h *cluster.Host) string {
	t.Helper()
	out, err := h.Run("dmsetup", "table", "vg_san-vm1")
	if err != nil {
		return "none"
	}
	return strings.Fields(out)[2]
}

// canWrite: what opens the volume on a host can write to it.
func canWrite(h *cluster.Host, lv string) bool {
	f, err := os.OpenFile(filepath.Join(h.LVM.DevDir(), "vg_san", lv), os.O_WRONLY, 0)
	if err != nil {
		return false
	}
	_, err = f.WriteAt([]byte("x"), 8192)
	return err == nil && f.Close() == nil
}

// cutOffs counts the commands that cut a volume off.
func cutOffs(t *testing.T, h *cluster.Host) int {
	t.Helper()
	all, err := h.Store().Commands(ctx, api.CommandFilter{Limit: 1000})
	require.NoError(t, err)
	n := 0
	for _, c := range all {
		if c.Kind == "cut off" {
			assert.Equal(t, "COMPLETED", c.State)
			n++
		}
	}
	return n
}

const mayHaveRun = "guest vm1 is paused on this host after a migration to kvm-b and may have run there since; " +
	"run 'ssh kvm-a virsh destroy vm1' and start it again"

const (
	isHere     = "guest vm1 has a stale source domain on kvm-a: the guest is running on kvm-b"
	isIsolated = ", and the stale domain is isolated from its volumes"
	destroyIt  = "; run 'ssh kvm-a virsh destroy vm1', never 'virsh resume'"
)

func TestLeftOverIsIsolated(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := twoWithoutGate(t)
	cluster.AddVolumes(t, c, "vm2")
	cluster.Define(t, a, "vm2", 2, cluster.Disk{Path: "vm2"})
	require.NoError(t, a.Virt.Start(ctx, "vm2"))
	leftOver(t, a, b)
	problem(t, a, isHere+isIsolated+destroyIt)
	assert.Equal(t, "error", target(t, a))
	assert.False(t, canWrite(a, "vm1"))
	assert.Equal(t, "linear", target(t, b))
	assert.True(t, canWrite(b, "vm1"))
	assert.True(t, canWrite(a, "vm2"), "nobody else's")
	assert.Equal(t, "sh sh", a.Mode("vm1")+" "+b.Mode("vm1"))

	// It lasts, and is done once.
	a.StopDaemon()
	assert.Equal(t, "error", target(t, a))
	a.StartDaemon()
	problem(t, a, isHere+isIsolated)
	assert.Equal(t, 1, cutOffs(t, a))

	// Somebody resumes it all the same.
	require.NoError(t, a.Virt.Resume(ctx, "vm1"))
	fenced(t, c, a, b)
	assert.False(t, canWrite(a, "vm1"))
	assert.Equal(t, "sh sh", a.Mode("vm1")+" "+b.Mode("vm1"))

	// It ends, and so does all that was done.
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	cluster.AwaitMode(t, a, "un")
	cluster.AwaitMode(t, b, "ex")
	assert.Equal(t, "none", target(t, a))
	require.NoError(t, fakevirt.Migrate(ctx, b.Virt, a.Virt, "vm1", fakevirt.MigrateOptions{}))
	cluster.AwaitMode(t, a, "ex")
	assert.Equal(t, "linear", target(t, a))
	assert.True(t, canWrite(a, "vm1"))
	require.Eventually(t, func() bool {
		a.Engine().Kick()
		return len(a.Engine().Status(ctx).Problems) == 0
	}, time.Minute, 20*time.Millisecond)
}

// What is left here is out of date once the guest has run there: it does not get its
// volumes back when that one ends.
func TestIsolatedLeftOverStaysSo(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := twoWithoutGate(t)
	leftOver(t, a, b)
	problem(t, a, "isolated from its volumes")
	require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
	cluster.AwaitMode(t, b, "un")
	problem(t, a, "may have run on kvm-b and is no longer running there"+isIsolated+destroyIt)
	assert.Equal(t, "error", target(t, a))

	// Long after, when the journal has forgotten how it came, its table still tells.
	_, err := a.Store().Prune(ctx, time.Now().Add(time.Hour))
	require.NoError(t, err)
	a.StopDaemon()
	a.StartDaemon()
	problem(t, a, isIsolated)
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	cluster.AwaitMode(t, a, "un")
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "ex", a.Mode("vm1"))
	assert.True(t, canWrite(a, "vm1"))
}

// With leftover = "report" it keeps its shared lock and is reported until it is destroyed: resuming it would write
// old memory over what the guest has written since.
func TestLeftOverIsOutOfDate(t *testing.T) {
	suite.Ordinary(t)
	const outOfDate = "may have run on kvm-b and is no longer running there" + destroyIt
	stays := func(t *testing.T, a, b *cluster.Host) {
		t.Helper()
		problem(t, a, outOfDate)
		assert.Equal(t, "sh", a.Mode("vm1"))
		err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{})
		require.ErrorContains(t, err, "guest vm1 was left paused on kvm-a by its migration to kvm-b")
		require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
		cluster.AwaitMode(t, a, "un")
		require.NoError(t, b.Virt.Start(ctx, "vm1"))
	}
	t.Run("seen before", func(t *testing.T) {
		_, a, b := twoWithoutGate(t)
		a.ReportLeftover.Store(true)
		leftOver(t, a, b)
		problem(t, a, isHere)
		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
		cluster.AwaitMode(t, b, "un")
		stays(t, a, b)
	})
	t.Run("not seen, and told by the other host", func(t *testing.T) {
		_, a, b := twoWithoutGate(t)
		a.ReportLeftover.Store(true)
		leftOverWithout(t, a, b, a)
		require.Eventually(t, func() bool {
			steps, err := b.Store().HandoffSteps(ctx, "vm1", 50)
			return err == nil && slices.ContainsFunc(steps, func(s model.HandoffStep) bool { return s.Step == model.StepSwitched })
		}, cluster.Patience, time.Millisecond)
		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
		cluster.AwaitMode(t, b, "un")
		a.StartDaemon()
		stays(t, a, b)
	})
}

func TestLeftOverIsLeftAlone(t *testing.T) {
	suite.Ordinary(t)
	t.Run("if so configured", func(t *testing.T) {
		_, a, b := twoWithoutGate(t)
		a.ReportLeftover.Store(true)
		leftOver(t, a, b)
		problem(t, a, isHere+destroyIt)
		assert.True(t, canWrite(a, "vm1"))
		assert.Zero(t, cutOffs(t, a))
	})
	t.Run("where the destination cannot be asked", func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		c.Cut.Set(func(from, to, _ string) bool { return from == "kvm-a" && to == "kvm-b" })
		leftOver(t, a, b)
		problem(t, a, "kvm-b, which cannot be queried: cannot reach kvm-b: no answer; restore the connection to kvm-b")
		assert.True(t, canWrite(a, "vm1"))
		assert.Zero(t, cutOffs(t, a))
	})
	t.Run("where the guest does not run there", func(t *testing.T) {
		_, a, b := twoWithoutGate(t)
		// libvirt does not know either whether it ran there.
		err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: failAt(fakevirt.StepPerformed, fakevirt.ErrClientGone)})
		require.ErrorIs(t, err, fakevirt.ErrClientGone)
		cluster.AwaitMode(t, b, "un")
		problem(t, a, mayHaveRun)
		require.NoError(t, a.Virt.Resume(ctx, "vm1"))
		cluster.AwaitMode(t, a, "ex")
		assert.True(t, canWrite(a, "vm1"))
		assert.Zero(t, cutOffs(t, a))
	})
	t.Run("where dmsetup fails", func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		id := cluster.AddFault(t, c, san.Fault{
			Kind: san.FaultExit, Tool: "dmsetup", Match: "wipe_table",
			Stderr: "device-mapper: reload ioctl on vg_san-vm1 (253:0) failed: Device or resource busy\nCommand failed.\n",
		})
		leftOver(t, a, b)
		problem(t, a, "stale domain cannot be isolated from its volumes (vg_san/vm1: ")
		assert.Equal(t, "linear", target(t, a))
		require.NoError(t, c.SAN.ClearFaults(id))
		problem(t, a, isHere+isIsolated)
		assert.Equal(t, "error", target(t, a))
	})
}

// A volume with an error table is no disk for anybody.
func TestStartOnAVolumeThatIsCutOff(t *testing.T) {
	suite.Ordinary(t)
	_, a := one(t)
	_, err := a.Run("lvchange", "-aey", "vg_san/vm1")
	require.NoError(t, err)
	_, err = a.Run("dmsetup", "wipe_table", "vg_san-vm1")
	require.NoError(t, err)
	refused(t, a, "vg_san/vm1 is isolated on this host (its device has an error table")
	_, err = a.Run("lvchange", "-an", "vg_san/vm1")
	require.NoError(t, err)
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
}

// Where the destination cannot tell whether the guest has run there, nobody gets the volumes.
func TestLeftOverThatMayHaveRun(t *testing.T) {
	suite.Ordinary(t)
	stays := func(t *testing.T, a *cluster.Host, text string) {
		t.Helper()
		problem(t, a, text)
		assert.Equal(t, "sh", a.Mode("vm1"))
	}
	t.Run("its journal cannot be read", func(t *testing.T) {
		_, a, b := twoWithoutGate(t)
		leftOverWithout(t, a, b, a)
		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
		cluster.AwaitMode(t, b, "un")
		b.BreakDatabase(t)
		a.StartDaemon()
		stays(t, a, mayHaveRun)
	})
	t.Run("its daemon was down", func(t *testing.T) {
		_, a, b := twoWithoutGate(t)
		leftOverWithout(t, a, b, b)
		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
		b.StartDaemon()
		stays(t, a, mayHaveRun)
	})
	t.Run("it ended at once", func(t *testing.T) {
		_, a, b := twoWithoutGate(t)
		leftOver(t, a, b)
		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
		stays(t, a, "guest vm1") // one of the hosts may have seen it run, or none
	})
}

// The answer about a migration comes when the next one of the guest is under way: that one's volumes stay
// lent.
func TestLeftOverOfTheMigrationBefore(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a", "kvm-b", "kvm-c")
		a, b, other := c.Hosts["kvm-a"], c.Hosts["kvm-b"], c.Hosts["kvm-c"]
		c.WithoutGate()
		cluster.AddVolumes(t, c, "vm1")
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
		require.NoError(t, a.Virt.Suspend(ctx, "vm1"))
		asked, answer := make(chan struct{}), make(chan struct{})
		goOn := sync.OnceFunc(func() { close(answer) })
		defer goOn()
		var again atomic.Bool
		c.Cut.Set(func(from, to, path string) bool {
			if from == "kvm-a" && to == "kvm-b" && path == api.CallGuest.Path && !again.Swap(true) {
				close(asked)
				<-answer
			}
			return false
		})
		failing := fakevirt.MigrateOptions{Step: failAt(fakevirt.StepPerformed, assert.AnError)}
		require.Error(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", failing))
		a.Engine().Kick()
		<-asked
		lent := func() bool {
			holds, err := a.Store().Holds(ctx)
			require.NoError(t, err)
			return len(holds) == 1 && holds[0].Phase == model.PhaseLent && holds[0].Grant.Peer == "kvm-c"
		}
		require.NoError(t, fakevirt.Migrate(ctx, a.Virt, other.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
			if s == fakevirt.StepPerforming {
				assert.True(t, lent())
				goOn()
				time.Sleep(300 * time.Millisecond)
				assert.True(t, lent())
			}
			return nil
		}}))
	})
}

// The power of the destination's host fails before its daemon has seen the guest run. What libvirt says of
// the next start there, which is refused, says nothing of the migration.
func TestLeftOverAndAPowerCut(t *testing.T) {
	suite.Ordinary(t)
	for name, back := range map[string]time.Duration{"": 0, "its clock goes back": time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, a, b := twoWithoutGate(t)
				leftOverWithout(t, a, b, b)
				b.PowerCut()
				b.Skew.Set(-back)
				b.Boot()
				problem(t, a, mayHaveRun)
				require.ErrorContains(t, b.Virt.Start(ctx, "vm1"), "is held shared by kvm-a")
				for range 3 {
					a.Engine().Kick()
					time.Sleep(100 * time.Millisecond) // it asks again
				}
				problem(t, a, mayHaveRun)
				assert.Equal(t, "sh", a.Mode("vm1"))
			})
		})
	}
}

// The journal is lost, and with it that the volumes of a paused guest are lent.
func TestLeftOverWithoutAJournal(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := twoWithoutGate(t)
	a.ReportLeftover.Store(true)
	leftOver(t, a, b)
	problem(t, a, isHere)
	a.StopDaemon()
	files, err := filepath.Glob(filepath.Join(a.Dir, "state", "virtlvm.db*"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, f := range files {
		require.NoError(t, os.Remove(f))
	}
	a.StartDaemon()
	problem(t, a, isHere)
	require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
	problem(t, a, "may have run on kvm-b and is no longer running there")
	assert.Equal(t, "sh", a.Mode("vm1"))
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
}

// A guest that its user has paused, on volumes that were shared by hand before virtlvm came: no migration has
// left it over.
func TestPausedOnASharedVolumeIsNoLeftOver(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "vm1")
	a.StopDaemon()
	for _, h := range []*cluster.Host{a, b} {
		_, err := h.Run("lvchange", "-asy", "vg_san/vm1")
		require.NoError(t, err)
	}
	a.BreakGlass.Store(true)
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.NoError(t, a.Virt.Suspend(ctx, "vm1"))
	a.BreakGlass.Store(false)
	a.StartDaemon()
	require.Eventually(t, func() bool {
		a.Engine().Kick()
		return len(a.Engine().Status(ctx).Pending) == 1
	}, cluster.Patience, 20*time.Millisecond)
	assert.Empty(t, a.Engine().Status(ctx).Problems)
	_, err := b.Run("lvchange", "-an", "vg_san/vm1")
	require.NoError(t, err)
	cluster.AwaitMode(t, a, "ex")
}

// A guest that had crashed, or slept, before its migration is left over in that state.
func TestLeftOverOfAPanickedGuest(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := twoWithoutGate(t)
	require.NoError(t, a.Virt.Panic(ctx, "vm1"))
	leftOver(t, a, b)
	problem(t, a, isHere)
	assert.Equal(t, "sh sh", a.Mode("vm1")+" "+b.Mode("vm1"))
}
