package locking

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// one makes a cluster of one host with volume vm1 and its guest.
func one(t *testing.T) (*cluster.Cluster, *cluster.Host) {
	t.Helper()
	c := cluster.New(t, "kvm-a")
	cluster.AddVolumes(t, c, "vm1")
	cluster.Define(t, c.Hosts["kvm-a"], "vm1", 1, cluster.Disk{Path: "vm1"})
	return c, c.Hosts["kvm-a"]
}

// refused starts vm1, which must fail with a text, and nothing may be left of it.
func refused(t *testing.T, h *cluster.Host, text string) {
	t.Helper()
	err := h.Virt.Start(ctx, "vm1")
	require.Error(t, err)
	assert.Contains(t, err.Error(), "virtlvm: cannot start vm1: ")
	assert.Contains(t, err.Error(), text)
}

func TestToolsMisbehave(t *testing.T) {
	suite.Ordinary(t)
	for name, f := range map[string]struct {
		san.Fault
		text string // "" : the start succeeds all the same
		left string // lock mode afterwards, while the fault is there
	}{
		"lvs missing":         {san.Fault{Kind: san.FaultMissing, Tool: "lvs"}, "cannot run lvs", "un"},
		"lvs garbage":         {san.Fault{Kind: san.FaultGarbage, Tool: "lvs"}, "cannot parse the output of lvs", "un"},
		"lvs warns":           {san.Fault{Kind: san.FaultWarnings, Tool: "lvs"}, "", "ex"},
		"lvs hangs":           {san.Fault{Kind: san.FaultHang, Tool: "lvs"}, "cannot read volume group vg_san", "un"},
		"the LUN hangs":       {san.Fault{Kind: san.FaultHang, Tool: san.ToolListing}, "cannot read volume group vg_san", "un"},
		"the LUN fails":       {san.Fault{Kind: san.FaultExit, Tool: san.ToolListing}, "cannot read volume group vg_san", "un"},
		"reads hang":          {san.Fault{Kind: san.FaultHang, Tool: san.ToolRead}, "", "ex"},
		"reads fail":          {san.Fault{Kind: san.FaultExit, Tool: san.ToolRead}, "", "ex"},
		"reads are torn":      {san.Fault{Kind: san.FaultTorn, Tool: san.ToolRead}, "", "ex"},
		"the VG looks locked": {san.Fault{Kind: san.FaultVGLocked, Tool: san.ToolRead}, "", "ex"},
		"lvchange missing":    {san.Fault{Kind: san.FaultMissing, Tool: "lvchange", Times: 1}, "cannot run lvchange", "un"},
		"lvchange fails": {
			san.Fault{Kind: san.FaultExit, Tool: "lvchange", Times: 1, Stderr: "  device-mapper: reload ioctl failed"},
			"device-mapper: reload ioctl failed", "un",
		},
		"lock but no device": {san.Fault{Kind: san.FaultActivate, Tool: "lvchange", Times: 1}, "vg_san/vm1", "un"},
		"lvmlockctl garbage": {san.Fault{Kind: san.FaultGarbage, Tool: "lvmlockctl", Stdout: "what?\n", Times: 1}, "locks", "un"},
		"lvmlockctl missing": {san.Fault{Kind: san.FaultMissing, Tool: "lvmlockctl"}, "lvmlock", "un"},
		"killed by SIGTERM mid-way": {
			san.Fault{Kind: san.FaultHang, Tool: "lvchange", Match: "-aey", Times: 1}, "timed out and was terminated", "un",
		},
		"done, but the answer hangs": {
			san.Fault{Kind: san.FaultHang, After: true, Tool: "lvchange", Match: "-aey", Times: 1}, "timed out and was terminated", "un",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, h := one(t)
				id := cluster.AddFault(t, c, f.Fault)
				if f.Tool == "lvs" { // it runs only if the headers cannot be read
					cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Tool: san.ToolRead})
				}
				if f.text == "" {
					require.NoError(t, h.Virt.Start(ctx, "vm1"))
					assert.Equal(t, f.left, h.Mode("vm1"))
					return
				}
				refused(t, h, f.text)
				require.Eventually(t, func() bool { return h.Mode("vm1") == f.left }, cluster.Patience, 10*time.Millisecond,
					"nothing is left half-activated")
				require.NoError(t, c.SAN.ClearFaults(id))
				h.Engine().Kick()
				cluster.AwaitSettled(t, h)
				assert.False(t, h.LVM.Active("vg_san", "vm1"))
				require.NoError(t, h.Virt.Start(ctx, "vm1"), "and then it works")
				assert.Equal(t, "ex", h.Mode("vm1"))
				ended(t, h)
			})
		})
	}
}

// ended: every command of the journal has a final state.
func ended(t *testing.T, h *cluster.Host) {
	t.Helper()
	require.Eventually(t, func() bool {
		h.Engine().Kick()
		open, err := h.Store().OpenCommands(ctx)
		return err == nil && len(open) == 0
	}, cluster.Patience, 20*time.Millisecond, "every command ends in a final state")
}

func TestStuckCommandStopsItsGroupAlone(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c, h := one(t)
		require.NoError(t, c.SAN.AddVG(san.VGSpec{Name: "vg_two"}))
		_, err := c.SAN.AddLV("vg_two", san.LVSpec{Name: "other"})
		require.NoError(t, err)
		cluster.Define(t, h, "vm2", 2, cluster.Disk{Path: "/dev/vg_two/other"})
		cluster.AddVolumes(t, c, "vm3")
		cluster.Define(t, h, "vm3", 3, cluster.Disk{Path: "vm3"})
		require.NoError(t, h.Virt.Start(ctx, "vm3"))
		id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Stuck: true, Tool: "lvchange", Match: "vg_san/vm1", Times: 1})

		refused(t, h, "timed out and is still running")
		began := time.Now()
		refused(t, h, "vg_san is stuck: 'lvchange -aey vg_san/vm1'")
		assert.Less(t, time.Since(began), time.Second, "at once")
		require.NoError(t, h.Virt.Start(ctx, "vm2"), "other volume groups go on")
		assert.Contains(t, h.Engine().Status(ctx).VGs[1].Stuck+h.Engine().Status(ctx).VGs[0].Stuck, "has been running for")

		// Of what ends there meanwhile is not known that it is off.
		before := h.Now()
		require.NoError(t, h.Virt.Destroy(ctx, "vm3"))
		var pending []string
		for _, u := range h.Engine().Status(ctx).Pending {
			pending = append(pending, u.Volume)
			if u.Volume == "vg_san/vm3" {
				assert.Equal(t, "vm3 off unknown lvchange -an", u.Guest+" "+u.Wanted+" "+u.Actual+" "+u.Next)
				assert.Contains(t, u.Reason, "vg_san is stuck: 'lvchange -aey vg_san/vm1'")
				assert.False(t, u.Since.Before(before.Truncate(time.Millisecond)))
			}
		}
		assert.Contains(t, pending, "vg_san/vm3")

		require.NoError(t, c.SAN.ClearFaults(id))
		require.Eventually(t, func() bool { return h.Virt.Start(ctx, "vm1") == nil }, cluster.Patience, 20*time.Millisecond,
			"the daemon continues automatically once the command ends")
		ended(t, h)
	})
}

// Of two commands that hang on a volume group the one that was given up last ends first: the other
// one may still activate something.
func TestStuckByTwoCommands(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c, h := one(t)
		id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Stuck: true, Tool: "lvchange", Match: "vg_san/vm1", Times: 1})
		started := make(chan error, 1)
		go func() { started <- h.Virt.Start(ctx, "vm1") }()
		time.Sleep(time.Second)
		cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Tool: san.ToolRead})
		reads := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Stuck: true, Tool: "lvs", Times: 1})
		_, err := h.Engine().Lookup(ctx, "vg_san/vm1")
		require.Equal(t, api.KindUnknown, api.KindOf(err), "%v", err)
		require.Error(t, <-started)
		require.NoError(t, c.SAN.ClearFaults(reads))
		time.Sleep(time.Second)
		_, err = h.Engine().Lookup(ctx, "vg_san/vm1")
		require.ErrorContains(t, err, "vg_san is stuck: 'lvchange -aey vg_san/vm1'")

		require.NoError(t, c.SAN.ClearFaults(id))
		require.Eventually(t, func() bool { return h.Virt.Start(ctx, "vm1") == nil }, cluster.Patience, 20*time.Millisecond)
		ended(t, h)
	})
}

func TestFailedUnlockIsNotCalledReleased(t *testing.T) {
	suite.Ordinary(t)
	c, h := one(t)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultUnlock, Tool: "lvchange", Match: "-an"})
	require.NoError(t, h.Virt.Destroy(ctx, "vm1"), "a stop is never refused")
	assert.Equal(t, "ex", h.Mode("vm1"))
	s := h.Engine().Status(ctx)
	require.Len(t, s.Pending, 1)
	assert.Equal(t, "vg_san/vm1", s.Pending[0].Volume)
	assert.Equal(t, "lock without dm", s.Pending[0].Actual)
	assert.Contains(t, s.Pending[0].Reason, "could not be released")
	require.NoError(t, c.SAN.ClearFaults(id))
	cluster.AwaitSettled(t, h)
	assert.Equal(t, "un", h.Mode("vm1"))
}

func TestOpenVolumeIsKept(t *testing.T) {
	suite.Ordinary(t)
	c, h := one(t)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	require.NoError(t, h.LVM.Open("vg_san", "vm1", 1)) // a backup, say
	require.NoError(t, h.Virt.Destroy(ctx, "vm1"))
	assert.Equal(t, "ex", h.Mode("vm1"))
	s := h.Engine().Status(ctx)
	require.Len(t, s.Pending, 1)
	assert.Contains(t, s.Pending[0].Reason, "open on this host")

	// Since when it should be off is known to the next daemon as well.
	since := s.Pending[0].Since.Truncate(time.Millisecond)
	c.Advance(time.Hour)
	h.StopDaemon()
	h.StartDaemon()
	s = h.Engine().Status(ctx)
	require.Len(t, s.Pending, 1)
	assert.WithinDuration(t, since, s.Pending[0].Since, time.Minute)
	require.NoError(t, h.LVM.CloseVolume("vg_san", "vm1", 1))
	cluster.AwaitSettled(t, h)
	assert.Equal(t, "un", h.Mode("vm1"))
}

func TestLockdDown(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	require.NoError(t, h.LVM.StopLvmlockd())
	refused(t, h, "lvmlockd is not running on this host")
	require.NoError(t, h.LVM.StartLvmlockd(true))
	require.NoError(t, h.Virt.Start(ctx, "vm1"))

	// It dies under a guest: the lease goes on protecting, and the device is kept with it.
	require.NoError(t, h.LVM.StopLvmlockd())
	require.NoError(t, h.Virt.Destroy(ctx, "vm1"))
	assert.True(t, h.LVM.Active("vg_san", "vm1"), "deactivating now would lose the device and keep the lease")
	s := h.Engine().Status(ctx)
	assert.Equal(t, "lvmlockd is not running", s.Lockd)
	require.Len(t, s.Pending, 1)
	assert.Contains(t, s.Pending[0].Actual, "orphaned lock")
	assert.Contains(t, s.Pending[0].Reason, "virtlvm check --fix")
	require.NoError(t, h.LVM.StartLvmlockd(true))
	cluster.AwaitSettled(t, h)
	assert.Equal(t, "un", h.Mode("vm1"))
}

// That lvmlockd runs again is seen by the next look of any kind, not by the next one at everything.
func TestLockdIsBack(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		_, h := one(t)
		require.NoError(t, h.Virt.Start(ctx, "vm1"))
		problems := func() []string { return h.Engine().Status(ctx).Problems }
		require.NoError(t, h.LVM.StopLvmlockd())
		time.Sleep(3 * time.Minute)
		require.NotEmpty(t, problems())
		assert.Contains(t, problems()[0], "lvmlockd is not running")
		require.NoError(t, h.LVM.StartLvmlockd(true))
		time.Sleep(10 * time.Second) // the longest pause while a volume is not as wanted
		assert.Empty(t, problems())
	})
}

func TestLockspaceNotStarted(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	require.NoError(t, h.LVM.LockStop("vg_san"))
	refused(t, h, "run 'vgchange --lockstart vg_san'")
	require.NoError(t, h.LVM.LockStart("vg_san"))
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
}

func TestUnknownStatusFileKeepsEverything(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	path := filepath.Join(h.Virt.RunDir(), "vm1.xml")
	good, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, []byte("<future><shape/></future>"), 0o600))
	h.QEMUs.EndAll() // even though no QEMU is to be seen
	h.Cluster.Advance(10 * time.Minute)
	h.Engine().Kick()
	require.Eventually(t, func() bool { return len(h.Engine().Status(ctx).Problems) > 0 }, cluster.Patience, 5*time.Millisecond)
	assert.Contains(t, h.Engine().Status(ctx).Problems[0], "its guest is assumed to be running")
	assert.Equal(t, "ex", h.Mode("vm1"), "unknown is never gone")
	require.NoError(t, os.WriteFile(path, good, 0o600))
}

func TestDatabaseUnwritable(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	cluster.AddVolumes(t, h.Cluster, "vm2")
	cluster.Define(t, h, "vm2", 2, cluster.Disk{Path: "vm2"})
	h.BreakDatabase(t)
	err := h.Virt.Start(ctx, "vm2")
	require.Error(t, err)
	assert.Contains(t, err.Error(), "the journal")
	assert.Equal(t, "un", h.Mode("vm2"))
	assert.NotEqual(t, "ok", h.Engine().Status(ctx).Database)
	require.NoError(t, h.Virt.Destroy(ctx, "vm1"), "a guest that stops is released all the same")
	assert.Equal(t, "un", h.Mode("vm1"))
	h.MendDatabase(t)
	require.NoError(t, h.Virt.Start(ctx, "vm2"))
	h.StopDaemon()
	h.StartDaemon()
	cluster.AwaitSettled(t, h)
	assert.Equal(t, "ex", h.Mode("vm2"))
	assert.Equal(t, 1, h.Engine().Status(ctx).Holds.Exclusive)
}

func TestDatabaseLost(t *testing.T) {
	suite.Ordinary(t)
	for _, how := range []string{"missing", "corrupt"} {
		t.Run(how, func(t *testing.T) {
			_, h := one(t)
			require.NoError(t, h.Virt.Start(ctx, "vm1"))
			h.StopDaemon()
			db := filepath.Join(h.Dir, "state", "virtlvm.db")
			require.NoError(t, os.Remove(db))
			_ = os.Remove(db + "-wal")
			if how == "corrupt" {
				require.NoError(t, os.WriteFile(db, make([]byte, 8192), 0o600))
				require.NoError(t, os.WriteFile(db, []byte("SQLite format 3\x00 and then nothing sensible"), 0o600))
			}
			h.StartDaemon()
			assert.Equal(t, "ex", h.Mode("vm1"))
			assert.Equal(t, 1, h.Engine().Status(ctx).Holds.Exclusive, "found again by looking")
			require.NoError(t, h.Virt.Destroy(ctx, "vm1"))
			assert.Equal(t, "un", h.Mode("vm1"))
		})
	}
}

func TestBadDomains(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	for name, xml := range map[string]string{
		"empty": "", "truncated": "<domain type='kvm'><name>vm1</na", "not XML": "\xff\xfe\x00",
		"entities": "<!DOCTYPE d [<!ENTITY x 'y'>]><domain><name>&x;</name></domain>",
	} {
		call := api.HookCall{Guest: "vm 1\n-x", Op: "prepare", SubOp: "begin", Extra: "-", XML: []byte(xml), Stamp: h.Stamp()}
		v := h.Engine().Hook(ctx, call)
		assert.False(t, v.Allow, name)
		assert.Contains(t, v.Message, `cannot start "vm 1\n-x": `)
		assert.NotContains(t, v.Message, "\n")
		call.Op = "release"
		assert.True(t, h.Engine().Hook(ctx, call).Allow, name)
		call.Op = "something-new"
		assert.True(t, h.Engine().Hook(ctx, call).Allow, name)
	}
}
