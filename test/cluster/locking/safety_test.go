package locking

import (
	"context"
	"os"
	"path/filepath"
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
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/vgread"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// Each test of this file says in its comment what would go wrong, and shows that it does not.

func hookCall(h *cluster.Host, op string, disks ...cluster.Disk) api.HookCall {
	return api.HookCall{Guest: "vm1", Op: op, SubOp: "begin", Extra: "-", XML: cluster.XML("vm1", cluster.UUID(1), disks...), Stamp: h.Stamp()}
}

func commandsWith(t *testing.T, h *cluster.Host, words string) (found []string) {
	t.Helper()
	all, err := h.Store().Commands(ctx, api.CommandFilter{Limit: 1000})
	require.NoError(t, err)
	for _, cmd := range all {
		if line := strings.Join(cmd.Argv, " "); strings.Contains(line, words) {
			found = append(found, line+" ("+string(cmd.State)+"; "+cmd.Outcome+")")
		}
	}
	return found
}

// An operator who looks at a volume on a third host must not read it while its guest writes, shared
// between two for its migration, nor keep the destination from having it alone.
func TestSafetySharedByAnOperatorWhileItMoves(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b", "kvm-c")
	a, b, other := c.Hosts["kvm-a"], c.Hosts["kvm-b"], c.Hosts["kvm-c"]
	cluster.AddVolumes(t, c, "vm1")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(s fakevirt.Step) error {
		if s == fakevirt.StepPerforming {
			_, err := other.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1", Mode: "sh"}, "operator")
			require.ErrorContains(t, err, "vg_san/vm1 is in use for writing by guest vm1, which is being migrated from or to kvm-")
			assert.Equal(t, "un", other.Mode("vm1"))
		}
		return nil
	}}))
	cluster.AwaitMode(t, b, "ex")
}

// libvirt removes the status file even where it could not kill the QEMU (it hangs in the
// kernel on storage that does not answer) and then lets the guest be started again.
func TestSafetyStartOverALivingQEMU(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "vm1")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.Eventually(t, func() bool { return a.Engine().Status(ctx).Guests == 1 }, cluster.Patience, time.Millisecond)
	require.NoError(t, os.Remove(filepath.Join(a.Virt.RunDir(), "vm1.xml")))
	require.Equal(t, 1, a.Engine().Status(ctx).Guests, "its QEMU is still known to run")
	err := a.Virt.Start(ctx, "vm1")
	require.ErrorContains(t, err, "already has a QEMU process on this host", "a second QEMU writes the volume beside the first")
}

// startAndStallAdoption starts a guest, and pauses the pass that adopts it at its listing.
func startAndStallAdoption(t *testing.T, h *cluster.Host, guest string) (resume func()) {
	t.Helper()
	var isStalled atomic.Bool
	resumed := make(chan struct{})
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	h.Cluster.At.Set(func(ctx context.Context, d *cluster.Daemon, p cluster.Point) {
		task := cluster.TaskOf(ctx)
		isAdoption := d.Host == h && task != nil && strings.Contains(task.Name, env.WorkerLabel+"adopt")
		if isAdoption && p.What == cluster.ReadOf(san.PartHeader, "vg_san") && !isStalled.Swap(true) {
			<-resumed
		}
	})
	require.NoError(t, h.Virt.Start(ctx, guest))
	require.Eventually(t, isStalled.Load, cluster.Patience, 10*time.Millisecond)
	return resume
}

// A pass goes on with the snapshot it made before it waited for a listing: a guest that stopped
// meanwhile is adopted again, and its lock taken back.
func TestSafetyStaleLookTakesALockBack(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a", "kvm-b")
		a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
		cluster.AddVolumes(t, c, "vm1")
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
		cluster.Define(t, b, "vm1", 1, cluster.Disk{Path: "vm1"})
		resume := startAndStallAdoption(t, a, "vm1")
		require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
		require.Equal(t, "un", a.Mode("vm1"))
		before := len(commandsWith(t, a, "lvchange -aey"))
		resume()
		time.Sleep(300 * time.Millisecond)
		assert.Len(t, commandsWith(t, a, "lvchange -aey"), before, "nothing runs here, nothing may be locked again")
	})
}

// The same with the snapshot older than a minute (a hung listing takes 70 s): the hold of a
// guest that started meanwhile is ended while the guest runs.
func TestSafetyStaleLookEndsARunningGuest(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a")
		a := c.Hosts["kvm-a"]
		cluster.AddVolumes(t, c, "vm1", "vm2")
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
		cluster.Define(t, a, "vm2", 2, cluster.Disk{Path: "vm2"})
		resume := startAndStallAdoption(t, a, "vm1")
		require.NoError(t, a.Virt.Start(ctx, "vm2"))
		c.Advance(70 * time.Second)
		resume()
		time.Sleep(300 * time.Millisecond)
		assert.Empty(t, commandsWith(t, a, "lvchange -an"), "both guests run")
	})
}

// One disk that cannot be judged costs a running guest the protection of all its others.
func TestSafetyAdoptionIsAllOrNothing(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "good", "bad")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "good"}, cluster.Disk{Path: "bad"})
	cluster.Define(t, a, "clone", 2, cluster.Disk{Path: "good"})
	a.BreakGlass.Store(true)
	_, err := a.Run("lvchange", "-aey", "vg_san/good", "vg_san/bad")
	require.NoError(t, err)
	_, err = a.Run("lvchange", "--addtag", "virtlvm.shared", "vg_san/bad")
	require.NoError(t, err)
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	a.BreakGlass.Store(false)
	require.Eventually(t, func() bool { return len(a.Engine().Status(ctx).Problems) > 0 }, cluster.Patience, time.Millisecond)
	err = a.Virt.Start(ctx, "clone")
	require.ErrorContains(t, err, "vg_san/good is used on this host (kvm-a) by guest vm1", "vm1 runs and writes vg_san/good")
}

// A volume that something on this host has open, which is no guest of ours, is handed out.
func TestSafetyOpenedBySomebodyHere(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "disk")
	_, err := a.Run("lvchange", "-aey", "vg_san/disk")
	require.NoError(t, err)
	require.NoError(t, a.LVM.Open("vg_san", "disk", 4242)) // mounted, say
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "disk"})
	require.ErrorContains(t, a.Virt.Start(ctx, "vm1"), "is open on this host (kvm-a), but not by a known guest")
}

// An exclusive lock that somebody else relies on (the volume is mounted here) is turned
// into a shared one, without a word, when a guest names the volume read-only.
func TestSafetyForeignExclusiveLockIsDowngraded(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "disk")
	_, err := a.Run("lvchange", "-aey", "vg_san/disk")
	require.NoError(t, err)
	require.NoError(t, a.LVM.Open("vg_san", "disk", 4242))
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "disk", Extra: "<readonly/>"})
	_ = a.Virt.Start(ctx, "vm1")
	assert.Equal(t, "ex", a.Mode("disk"))
}

// A VG that LVM does not see for a moment (devices file, path lost) makes its volumes
// "something else", although the device is there with an LVM uuid.
func TestSafetyVanishedVGIsTakenForUnmanaged(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "disk")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "disk"})
	_, err := a.Run("lvchange", "-asy", "vg_san/disk")
	require.NoError(t, err)
	_, err = b.Run("lvchange", "-asy", "vg_san/disk")
	require.NoError(t, err)
	require.NoError(t, a.LVM.SeeVG("vg_san", false))
	require.ErrorContains(t, a.Virt.Start(ctx, "vm1"), "LVM cannot find volume group vg_san", "a writable disk, locked shared on two hosts")
}

// Between prepare and start the lock is lost to SH (the other hook of the field does just
// that): start and started look at the device only.
func TestSafetyStartLooksAtTheLock(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "disk")
	v := a.Engine().Hook(ctx, hookCall(a, "prepare", cluster.Disk{Path: "disk"}))
	require.True(t, v.Allow, v.Message)
	_, err := a.Run("lvchange", "-asy", "vg_san/disk")
	require.NoError(t, err)
	_, err = b.Run("lvchange", "-asy", "vg_san/disk")
	require.NoError(t, err)
	v = a.Engine().Hook(ctx, hookCall(a, "start", cluster.Disk{Path: "disk"}))
	assert.False(t, v.Allow, "a writer would run beside kvm-b's shared lock")
}

// sanlock is dead: lvmlockd still lists the lock, but it protects nothing for long.
func TestSafetySanlockDead(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "disk")
	_, err := a.Run("lvchange", "-aey", "vg_san/disk")
	require.NoError(t, err)
	require.NoError(t, a.LVM.KillSanlock())
	v := a.Engine().Hook(ctx, hookCall(a, "prepare", cluster.Disk{Path: "disk"}))
	assert.False(t, v.Allow, "no lease is renewed on this host any more")
}

// A database that could not be read when the daemon started is emptied when it works again.
func TestSafetyHoldsSurviveAnUnreadableDatabase(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a")
		a := c.Hosts["kvm-a"]
		cluster.AddVolumes(t, c, "disk")
		_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/disk"}, "test")
		require.NoError(t, err)
		a.StopDaemon()
		db := filepath.Join(a.Dir, "state", "virtlvm.db")
		require.NoError(t, os.Rename(db, db+".away"))
		require.NoError(t, os.Mkdir(db, 0o700))
		a.StartDaemon()
		require.NoError(t, os.Remove(db))
		require.NoError(t, os.Rename(db+".away", db))
		c.Advance(3 * time.Second)
		require.NoError(t, a.Store().Health(ctx))
		a.Engine().Kick()
		time.Sleep(300 * time.Millisecond)
		holds, err := a.Store().Holds(ctx)
		require.NoError(t, err)
		assert.Len(t, holds, 1, "the operator's hold is still in the database")
		_, err = a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/disk"}, "test")
		assert.NoError(t, err, "an operator can give up what an operator took")
	})
}

// The database is found corrupt while in use and begun anew: what memory holds is never
// written to the new one.
func TestSafetyNewDatabaseGetsTheHolds(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a")
		a := c.Hosts["kvm-a"]
		cluster.AddVolumes(t, c, "disk")
		_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/disk"}, "test")
		require.NoError(t, err)
		a.LoseJournal()
		a.Engine().Kick()
		time.Sleep(200 * time.Millisecond)
		holds, err := a.Store().Holds(ctx)
		require.NoError(t, err)
		assert.Len(t, holds, 1)
	})
}

// The hook went before the verdict: what was done is undone, and then the verdict's
// transaction writes the holds again.
func TestSafetyAbandonedStartLeavesNoHold(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "disk")
	hang := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Host: "kvm-a", Tool: "lvchange", Match: "-aey"})
	gone, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.Engine().Hook(gone, hookCall(a, "prepare", cluster.Disk{Path: "disk"}))
	}()
	cluster.AwaitFault(t, c, hang)
	cancel()
	require.NoError(t, c.SAN.ClearFaults(hang))
	<-done
	require.Equal(t, "un", a.Mode("disk"))
	holds, err := a.Store().Holds(ctx)
	require.NoError(t, err)
	assert.Empty(t, holds)
}

// Two prepares of one guest (libvirtd was restarted in the middle of the first): the
// first, refused late, takes away what the second was granted.
func TestSafetyLateRefusalSparesANewerStart(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a", "kvm-b")
		a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
		require.NoError(t, c.SAN.AddVG(san.VGSpec{Name: "zz"}))
		_, err := c.SAN.AddLV("zz", san.LVSpec{Name: "two"})
		require.NoError(t, err)
		cluster.AddVolumes(t, c, "one")
		_, err = b.Run("lvchange", "-aey", "zz/two")
		require.NoError(t, err)
		hang := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Host: "kvm-a", Tool: "lvchange", Volume: "zz/two"})
		first := make(chan api.HookVerdict, 1)
		go func() {
			first <- a.Engine().Hook(ctx, hookCall(a, "prepare", cluster.Disk{Path: "one"}, cluster.Disk{Path: "/dev/zz/two"}))
		}()
		cluster.AwaitFault(t, c, hang)
		// The administrator has taken the second disk out and starts the guest again.
		second := a.Engine().Hook(ctx, hookCall(a, "prepare", cluster.Disk{Path: "one"}))
		require.True(t, second.Allow, second.Message)
		require.NoError(t, c.SAN.ClearFaults(hang))
		require.False(t, (<-first).Allow)
		time.Sleep(100 * time.Millisecond)
		assert.Equal(t, "ex", a.Mode("one"), "the newer start was allowed and waits for its QEMU")
	})
}

// [lvm] timeout is not applied to commands that look: a hung lvs outlasts every hook.
func TestSafetyReadsHaveTheConfiguredDeadline(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a")
		a := c.Hosts["kvm-a"]
		cluster.AddVolumes(t, c, "disk")
		hang := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Host: "kvm-a", Tool: san.ToolListing})
		done := make(chan api.HookVerdict, 1)
		go func() { done <- a.Engine().Hook(ctx, hookCall(a, "prepare", cluster.Disk{Path: "disk"})) }()
		select {
		case v := <-done:
			assert.False(t, v.Allow)
			require.NoError(t, c.SAN.ClearFaults(hang))
		case <-time.After(2*vgread.ReadTimeout + 21*time.Second):
			t.Error("CommandTimeout is 20 s and lvs still hangs")
			require.NoError(t, c.SAN.ClearFaults(hang))
			<-done
		}
	})
}

// A VG that the administrator takes out of scope while guests run is still worked on.
func TestSafetyVGTakenOutOfScope(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a")
		a := c.Hosts["kvm-a"]
		cluster.AddVolumes(t, c, "disk")
		var out atomic.Bool
		a.StopDaemon()
		a.Scope.Set(func(string) bool { return !out.Load() })
		a.StartDaemon()
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "disk"})
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
		time.Sleep(100 * time.Millisecond)
		out.Store(true)
		c.Advance(2 * time.Minute) // the next look is a full one
		a.Engine().Kick()
		time.Sleep(300 * time.Millisecond)
		assert.Empty(t, commandsWith(t, a, "lvchange -an"), "the guest runs, and its VG is nobody's business now")
	})
}

// The last thin volume goes off, its pool's lock stays (exit code 0): nobody notices, and
// no other host can use any volume of the pool.
func TestSafetyThinPoolLockLeftBehind(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	_, err := c.SAN.AddLV("vg_san", san.LVSpec{Name: "pool", Type: "thin-pool"})
	require.NoError(t, err)
	_, err = c.SAN.AddLV("vg_san", san.LVSpec{Name: "thin", Type: "thin", Pool: "pool"})
	require.NoError(t, err)
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "thin"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.Equal(t, "ex", a.Mode("thin"))
	cluster.AddFault(t, c, san.Fault{Kind: san.FaultUnlock, Host: "kvm-a", Tool: "lvchange", Times: 1})
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	require.Eventually(t, func() bool { a.Engine().Kick(); return a.Mode("thin") == "un" }, cluster.Patience, 50*time.Millisecond,
		"the lock of the pool is still held: %s", a.Mode("thin"))
}

// Active block commit: the status file names the base as backing and as mirror.
func TestSafetyActiveCommitIsNoDoubleUse(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.New(t, "kvm-a")
		a := c.Hosts["kvm-a"]
		cluster.AddVolumes(t, c, "top", "base")
		cluster.MakeOverlay(t, c, "top", "/dev/vg_san/base", "qcow2")
		cluster.MakeOverlay(t, c, "base", "", "")
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "top", Format: "qcow2"})
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
		time.Sleep(100 * time.Millisecond)
		file := filepath.Join(a.Virt.RunDir(), "vm1.xml")
		doc, err := os.ReadFile(file)
		require.NoError(t, err)
		text := strings.Replace(string(doc), "<blockjobs active='no'/>", "<blockjobs active='yes'/>", 1)
		require.Contains(t, text, "<target dev=\"vda\"")
		text = strings.Replace(text, "<target dev=\"vda\"",
			"<mirror type='block' job='active-commit'><format type='qcow2'/><source dev='/dev/vg_san/base'/></mirror><target dev=\"vda\"", 1)
		require.NoError(t, os.WriteFile(file+".new", []byte(text), 0o600))
		require.NoError(t, os.Rename(file+".new", file))
		a.Engine().Kick()
		require.Eventually(t, func() bool { return a.Mode("base") == "ex" }, cluster.Patience, 10*time.Millisecond, "QEMU writes the base")
		assert.Empty(t, a.Engine().Status(ctx).Problems)
	})
}

// Without a database an operator cannot give a volume up.
func TestSafetyOperatorReleasesWithoutDatabase(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "disk")
	_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/disk"}, "test")
	require.NoError(t, err)
	a.BreakDatabase(t)
	c.Advance(3 * time.Second)
	_, err = a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/disk"}, "test")
	assert.NoError(t, err)
	assert.Equal(t, "un", a.Mode("disk"))
	a.SwapState(t)
}

// A volume whose guest is gone but that something still has open must not go to another
// guest: the hold that ends has not ended.
func TestSafetyEndingButOpen(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "disk")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "disk"})
	cluster.Define(t, a, "clone", 2, cluster.Disk{Path: "disk"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.NoError(t, a.LVM.Open("vg_san", "disk", 4242))
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	require.Equal(t, "ex", a.Mode("disk"))
	require.ErrorContains(t, a.Virt.Start(ctx, "clone"), "vg_san/disk is open on this host")
}

// kill -9 between the start of an lvchange and the write of its pid: the next daemon must
// not look before that command has ended, whatever it hears of the guest meanwhile.
func TestSafetyLeftoverWithoutPid(t *testing.T) {
	suite.Ordinary(t, suite.Alone)
	later := func(end func()) { time.AfterFunc(500*time.Millisecond, end) }
	t.Run("nobody tells", func(t *testing.T) { leftoverWithoutPid(t, func(_ *cluster.Host, end func()) { later(end) }) })
	t.Run("its guest is released", func(t *testing.T) {
		leftoverWithoutPid(t, func(a *cluster.Host, end func()) {
			later(end)
			_, told := a.Tell(ctx, api.HookCall{Guest: "vm1", UUID: cluster.UUID(1), Op: "release", Stamp: a.Stamp()})
			assert.True(t, told)
		})
	})
	t.Run("the daemon is restarted", func(t *testing.T) {
		leftoverWithoutPid(t, func(a *cluster.Host, end func()) {
			later(end)
			d := a.Daemon()
			d.Stop()
			<-d.Done
			a.StopDaemon()
			a.Launch()
		})
	})
	t.Run("host shutdown", func(t *testing.T) {
		leftoverWithoutPid(t, func(a *cluster.Host, end func()) {
			d := a.Daemon()
			d.Stop()
			<-d.Done
			later(end)
			d.Engine.Shutdown(ctx)
			assert.Equal(t, "un", a.Mode("disk"))
			assert.NotContains(t, lockspaces(t, a), "LS sanlock lvm_vg_san")
			a.StopDaemon()
			a.Launch()
		})
	})
	t.Run("it hangs", func(t *testing.T) {
		leftoverWithoutPid(t, func(a *cluster.Host, end func()) {
			for range 2 { // daemons
				require.Eventually(t, func() bool {
					a.Cluster.Advance(time.Minute)
					return a.Engine().Status(ctx).Ready
				}, cluster.Patience, 10*time.Millisecond)
				all, err := a.Store().Commands(ctx, api.CommandFilter{Limit: 1})
				require.NoError(t, err)
				assert.Equal(t, "PROCESSING", all[0].State)
				_, err = a.Engine().Lookup(ctx, "vg_san/disk")
				require.ErrorContains(t, err, "vg_san is stuck")
				a.StopDaemon()
				a.Launch()
			}
			end()
		})
	})
}

func leftoverWithoutPid(t *testing.T, meanwhile func(a *cluster.Host, end func())) {
	t.Helper()
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "disk")
	v, err := c.SAN.Volume("vg_san", "disk")
	require.NoError(t, err)
	g, err := a.Run("lvs", "--noheadings", "-o", "vg_uuid,lv_uuid", "vg_san/disk")
	require.NoError(t, err)
	ids := strings.Fields(g)
	require.Len(t, ids, 2, "%v %v", g, v)
	id := model.VolumeID{VG: ids[0], LV: ids[1]}
	vol := model.Volume{ID: id, VG: "vg_san", LV: "disk", LockLV: id.LV}
	_, err = a.Store().Begin(ctx, journal.Intent{
		Kind: "activate", Argv: []string{"lvchange", "-aey", "vg_san/disk"}, Targets: []model.Volume{vol}, BootID: a.BootID(),
	},
		journal.HoldChange{Put: []model.Hold{{
			Owner: cluster.UUID(1), Guest: "vm1", Volume: id, LockLV: id.LV, Name: "vg_san/disk", Role: model.RoleWritable, Mode: model.ModeEX,
			Phase: model.PhaseHeld, BootID: a.BootID(), Attempt: model.Attempt{LibvirtdPID: os.Getpid(), LibvirtdStart: 1},
		}}})
	require.NoError(t, err)
	a.StopDaemon()
	hang := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Host: "kvm-a", Tool: "lvchange", Match: "-aey"})
	done := make(chan struct{})
	go func() { defer close(done); _, _ = a.Run("lvchange", "-aey", "vg_san/disk") }()
	cluster.AwaitFault(t, c, hang)
	a.Orphan.Set(func() []string {
		select {
		case <-done:
			return nil
		default:
			return []string{"lvchange", "-aey", "vg_san/disk"}
		}
	})
	<-a.Launch().Serving
	meanwhile(a, func() { _ = c.SAN.ClearFaults(hang) })
	<-done
	a.Engine().Kick()
	require.Eventually(t, func() bool { return a.Mode("disk") == "un" }, cluster.Patience, 10*time.Millisecond, "active, locked, and nobody's")
}

// A hold is ended by mistake while its guest runs (see the stale look): the kernel keeps
// the device, but nothing keeps a reader from turning the writer's lock into a shared one.
func TestSafetyEndingWriterLosesItsExclusiveLock(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "disk")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "disk"})
	cluster.Define(t, a, "reader", 2, cluster.Disk{Path: "disk", Extra: "<readonly/>"})
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.NoError(t, a.LVM.Open("vg_san", "disk", 4242)) // what is left of vm1's QEMU
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	require.Equal(t, "ex", a.Mode("disk"))
	_ = a.Virt.Start(ctx, "reader")
	assert.Equal(t, "ex", a.Mode("disk"), "open for writing here, and any host may now have it shared")
}

// Both hosts have the volume shared: LVM would refuse to make it exclusive, and disturb the
// other's lease in trying (rule 6). The lease is read first.
func TestSafetyNoConvertBesideASharer(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "disk")
	for _, h := range []*cluster.Host{a, b} {
		_, err := h.Run("lvchange", "-asy", "vg_san/disk")
		require.NoError(t, err)
	}
	v := a.Engine().Hook(ctx, hookCall(a, "prepare", cluster.Disk{Path: "disk"}))
	require.False(t, v.Allow)
	assert.Contains(t, v.Message, "vg_san/disk is held shared by kvm-b")
	commands, err := a.Store().Commands(ctx, api.CommandFilter{Limit: 100})
	require.NoError(t, err)
	for _, cmd := range commands {
		assert.NotContains(t, cmd.Argv, "-aey")
	}
	assert.Equal(t, "sh", a.Mode("disk"), "as it was found")
}

// A host whose first look has failed knows no other host yet: it must not take that for nobody
// who could say that the volume is a disk of a guest.
func TestSafetyRemoveAsksTheHostsOfTheVolume(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "disk")
	cluster.Define(t, b, "vm1", 1, cluster.Disk{Path: "disk"})
	a.StopDaemon()
	blind := cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Host: "kvm-a", Tool: "vgs"})
	a.StartDaemon()
	require.NoError(t, c.SAN.ClearFaults(blind))
	v, err := a.Engine().Lookup(ctx, "vg_san/disk")
	require.NoError(t, err)
	err = a.Engine().Remove(ctx, activation.Owner{Key: "kvm-a-1"}, v)
	require.EqualError(t, err, "vg_san/disk is a disk of guest vm1, which is defined on kvm-b; first detach it with "+
		"'virtlvm guest detach vm1 vg_san/disk --persistent', or delete the whole guest")
	_, err = a.Engine().Lookup(ctx, "vg_san/disk")
	assert.NoError(t, err)
}

// opens counts how often it was asked which commands have not ended.
type opens struct {
	env.Journal
	asked *atomic.Int64
}

func (o opens) OpenCommands(ctx context.Context) ([]journal.OpenCommand, error) {
	o.asked.Add(1)
	return o.Journal.OpenCommands(ctx)
}

// A look in the moment between the intent of a command and its start would take it for one that
// an earlier daemon has left, and write that it has ended: after kill -9 nobody would wait for it.
func TestSafetyCommandThatBeginsIsNoLeftover(t *testing.T) {
	suite.Ordinary(t)
	var asked atomic.Int64
	c := cluster.NewWith(t, cluster.Options{Hosts: []string{"kvm-a"}, Break: func(_ *cluster.Daemon, deps *engine.Deps) {
		deps.Journal = opens{deps.Journal, &asked}
	}})
	a := c.Hosts["kvm-a"]
	a.StartDaemon()
	seen := ""
	c.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
		if p.Kind != "journal" || !strings.HasPrefix(p.What, "begin lvcreate") || !p.After {
			return
		}
		for range 2 { // the second time the first look has ended
			before := asked.Load()
			d.Engine.Kick()
			require.Eventually(t, func() bool { return asked.Load() > before }, cluster.Patience, time.Millisecond)
		}
		all, err := a.Store().Commands(ctx, api.CommandFilter{Limit: 1})
		require.NoError(t, err)
		seen = all[0].State
	})
	_, err := a.Engine().Create(ctx, activation.Owner{Key: "kvm-a-1"}, "vg_san/new", 4<<20)
	require.NoError(t, err)
	assert.Equal(t, "STARTED", seen)
}

// Two guests read one volume, and one of them gets another: what the other one has open says nothing.
func TestSafetyMediumIsExchanged(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "one", "two")
	for i, name := range []string{"vm1", "vm2"} {
		cluster.Define(t, a, name, i+1, cluster.Disk{Path: "one", Extra: "<readonly/>"})
		require.NoError(t, a.Virt.Start(ctx, name))
	}
	isSeen(t, a)
	a.StopDaemon()
	_, err := a.Run("lvchange", "-asy", "vg_san/two")
	require.NoError(t, err)
	require.NoError(t, a.Virt.Detach(ctx, "vm1", "vda", false))
	require.NoError(t, a.Virt.Attach(ctx, "vm1",
		fakevirt.Device{Path: "/dev/vg_san/two", Target: "vda", Format: "raw", ReadOnly: true}, false))
	a.StartDaemon()
	require.Eventually(t, func() bool {
		c.Advance(2 * time.Minute)
		a.Engine().Kick()
		s := a.Engine().Status(ctx)
		return s.Holds == api.HoldCounts{Shared: 2} && len(s.Problems) == 0
	}, cluster.Patience, 50*time.Millisecond, "%+v", a.Engine().Status(ctx))
}

// A disk is taken out while a backup runs, and another volume of its name put in: that is no renaming.
func TestSafetyDiskIsExchanged(t *testing.T) {
	suite.Ordinary(t)
	c, a, _ := two(t)
	cluster.AddVolumes(t, c, "data")
	data := fakevirt.Device{Path: "/dev/vg_san/data", Target: "vdb", Format: "raw"}
	_, err := a.Run("lvchange", "-aey", "vg_san/data")
	require.NoError(t, err)
	require.NoError(t, a.Virt.Attach(ctx, "vm1", data, false))
	held := func(n int) {
		require.Eventually(t, func() bool {
			c.Advance(2 * time.Minute)
			a.Engine().Kick()
			s := a.Engine().Status(ctx)
			return s.Holds.Exclusive == n && s.Holds.Ending == 0 && len(s.Problems) == 0
		}, cluster.Patience, 50*time.Millisecond, "%+v", a.Engine().Status(ctx))
	}
	held(2)
	require.Eventually(t, func() bool {
		holds, err := a.Store().Holds(ctx)
		return err == nil && len(holds) == 2
	}, cluster.Patience, 5*time.Millisecond)
	require.NoError(t, a.Engine().SyncHolds(ctx, cluster.UUID(1)))
	c.WithoutGate() // it would refuse a disk while the daemon is down
	a.StopDaemon()
	require.NoError(t, a.Virt.Detach(ctx, "vm1", "vdb", false))
	require.NoError(t, c.SAN.Rename("kvm-a", "vg_san", "data", "data-old"))
	cluster.AddVolumes(t, c, "data")
	_, err = a.Run("lvchange", "-aey", "vg_san/data")
	require.NoError(t, err)
	require.NoError(t, a.Virt.Attach(ctx, "vm1", data, false))
	a.StartDaemon()
	require.Eventually(t, func() bool { c.Advance(2 * time.Minute); return a.Mode("data-old") == "un" }, cluster.Patience, 50*time.Millisecond)
	held(2)
}

// A QEMU that libvirt could not kill and has forgotten: the next daemon does not know it, but its volume is
// open.
func TestSafetyStartBesideAForgottenQEMU(t *testing.T) {
	suite.Ordinary(t)
	_, a, _ := two(t)
	isSeen(t, a)
	require.NoError(t, os.Remove(filepath.Join(a.Virt.RunDir(), "vm1.xml")))
	a.StopDaemon()
	a.StartDaemon()
	require.Eventually(t, func() bool {
		a.Engine().Kick()
		return a.Engine().Status(ctx).Holds.Ending == 1
	}, cluster.Patience, 20*time.Millisecond)
	v := a.Engine().Hook(ctx, hookCall(a, "prepare", cluster.Disk{Path: "vm1"}))
	assert.False(t, v.Allow)
	assert.Contains(t, v.Message, "vg_san/vm1 is open on this host (kvm-a), but not by a known guest")
}

// A volume group whose look hangs costs the others no time, and no more than one process.
func TestSafetyListingThatHangs(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c := cluster.NewWith(t, cluster.Options{Hosts: pair(), Timeout: 2 * time.Second})
		a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
		a.StartDaemon()
		b.StartDaemon()
		cluster.AddVolumes(t, c, "vm1")
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
		hang := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Tool: "vgs", Host: "kvm-b", Stuck: true})
		cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Tool: san.ToolRead, Host: "kvm-b", Match: "vg_plain"})
		for range 3 {
			c.Advance(2 * time.Minute) // the next look is a full one
			b.Engine().Kick()
			time.Sleep(2500 * time.Millisecond)
		}
		require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
		require.Eventually(t, func() bool { return b.Mode("vm1") == "ex" }, cluster.Patience, 20*time.Millisecond)
		faults, err := c.SAN.Faults()
		require.NoError(t, err)
		require.Equal(t, hang, faults[0].ID)
		assert.Equal(t, 1, faults[0].Hit, "neither the passes nor the migration may start another listing and wait for it")
		require.NoError(t, c.SAN.ClearFaults(hang))
	})
}

// The volume of a running guest is renamed, and another one gets its name: the guest goes on with the first, and
// would write over the other one after a migration.
func TestSafetyRenamedUnderAGuest(t *testing.T) {
	suite.Ordinary(t)
	for _, restarted := range []bool{false, true} {
		c, a, b := two(t)
		isSeen(t, a)
		require.NoError(t, c.SAN.Rename("kvm-a", "vg_san", "vm1", "vm1-old"))
		cluster.AddVolumes(t, c, "vm1")
		if restarted {
			a.StopDaemon()
			a.StartDaemon()
		}
		c.Advance(2 * time.Minute) // the next look is a full one
		const text = "vg_san/vm1 is not the volume that the guest was started with"
		require.Eventually(t, func() bool {
			a.Engine().Kick()
			return strings.Contains(strings.Join(a.Engine().Status(ctx).Problems, " "), text)
		}, cluster.Patience, 20*time.Millisecond)
		assert.Equal(t, "ex un", a.Mode("vm1-old")+" "+a.Mode("vm1"))
		err := fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{})
		require.ErrorContains(t, err, text)
		require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
		assert.Equal(t, "ex", a.Mode("vm1"))
	}
}

// A guest ends after one of its VGs was taken out of scope: that stands in nobody's way.
func TestEndedOutOfScope(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "vm1")
	secondVG(t, c)
	var out atomic.Bool
	b.StopDaemon()
	b.Scope.Set(func(vg string) bool { return vg != "vg_two" || !out.Load() })
	b.StartDaemon()
	cluster.Define(t, b, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "/dev/vg_two/data"})
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	out.Store(true)
	require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
	for _, h := range c.Hosts {
		cluster.Define(t, h, "vm1", 1, cluster.Disk{Path: "vm1"})
	}
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.NoError(t, migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{}))
	cluster.AwaitMode(t, b, "ex")
	assert.Equal(t, "ex", b.LVM.LockMode("vg_two", "data"), "left as it was")
}

// A volume was active without its lock, so that others could change it: its device is loaded anew.
func TestActiveWithoutItsLock(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "vm1")
	secondVG(t, c)
	byHand := func() {
		_, err := a.Run("lvchange", "-aey", "vg_san/vm1")
		require.NoError(t, err)
		require.NoError(t, a.LVM.LoseLockspace("vg_san"))
		c.Advance(200 * time.Second)
		require.NoError(t, a.LVM.LockStop("vg_san"))
		require.NoError(t, a.LVM.LockStart("vg_san"))
	}
	byHand()
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "/dev/vg_two/data"})
	cluster.Define(t, b, "vm2", 2, cluster.Disk{Path: "/dev/vg_two/data"})
	require.NoError(t, b.Virt.Start(ctx, "vm2"))
	require.ErrorContains(t, a.Virt.Start(ctx, "vm1"), "vg_two/data is held")
	cluster.AwaitSettled(t, a)
	assert.Equal(t, "un", a.Mode("vm1"), "its lock stays for nobody")
	require.NoError(t, b.Virt.Destroy(ctx, "vm2"))
	byHand()
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	assert.NotEmpty(t, commandsWith(t, a, "lvchange --refresh"))
}
