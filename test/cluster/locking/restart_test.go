package locking

import (
	"context"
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

// A release that lay in the spool must not end the hold of the guest that was started
// again meanwhile.
func TestStaleReleaseKeepsTheRunningGuest(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	h.StopDaemon()
	require.NoError(t, h.Virt.Destroy(ctx, "vm1"))
	spooled := h.Spooled()
	require.NotEmpty(t, spooled)
	h.BreakGlass.Store(true) // the administrator breaks the glass and starts it again
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	h.BreakGlass.Store(false)
	h.StartDaemon()
	cluster.AwaitSettled(t, h)
	assert.Equal(t, "ex", h.Mode("vm1"))
	// And once more while it runs, as from a hook that had been slow.
	h.StopDaemon()
	h.SetSpool(spooled)
	h.StartDaemon()
	cluster.AwaitSettled(t, h)
	assert.Equal(t, "ex", h.Mode("vm1"))
	require.NoError(t, h.Virt.Destroy(ctx, "vm1"))
	assert.Equal(t, "un", h.Mode("vm1"))
}

// Between the answer to `prepare` and the first sight of QEMU a stale release ends nothing.
func TestStaleReleaseDuringAStart(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	old := api.HookCall{Guest: "vm1", UUID: cluster.UUID(1), Op: "release", SubOp: "end", Extra: "destroyed", Stamp: h.Stamp()}
	h.Cluster.Advance(time.Second)
	xml := cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"})
	prepare := api.HookCall{Guest: "vm1", Op: "prepare", SubOp: "begin", Extra: "-", XML: xml, Stamp: h.Stamp()}
	require.True(t, h.Engine().Hook(ctx, prepare).Allow)
	h.Cluster.Advance(100 * time.Millisecond)
	h.Engine().Hook(ctx, old)
	assert.Equal(t, "ex", h.Mode("vm1"), "the event is older than the start")
	fresh := old
	fresh.Stamp = h.Stamp()
	h.Engine().Hook(ctx, fresh)
	assert.Equal(t, "un", h.Mode("vm1"), "the start has failed")
}

func TestStartThatNeverBecomesAGuest(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		_, h := one(t)
		xml := cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"})
		require.True(t, h.Engine().Hook(ctx,
			api.HookCall{Guest: "vm1", Op: "prepare", SubOp: "begin", Extra: "-", XML: xml, Stamp: h.Stamp()}).Allow)
		h.Engine().Kick()
		time.Sleep(50 * time.Millisecond)
		assert.Equal(t, "ex", h.Mode("vm1"), "libvirt has time to start QEMU")
		h.Cluster.Advance(61 * time.Second)
		h.Engine().Kick()
		cluster.AwaitSettled(t, h)
		require.Eventually(t, func() bool { return h.Mode("vm1") == "un" }, cluster.Patience, 5*time.Millisecond)
	})
}

func TestLibvirtdThatAskedIsGone(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	xml := cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"})
	stamp := h.Stamp()
	stamp.LibvirtdPID = 1 // not the test's own process, so not alive
	require.True(t, h.Engine().Hook(ctx, api.HookCall{Guest: "vm1", Op: "prepare", SubOp: "begin", Extra: "-", XML: xml, Stamp: stamp}).Allow)
	h.Engine().Kick()
	require.Eventually(t, func() bool { return h.Mode("vm1") == "un" }, cluster.Patience, 5*time.Millisecond)
}

// The hook gives up while its start waits: what was done for it is undone.
func TestHookGoneBeforeTheVerdict(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c, h := one(t)
		cluster.AddFault(t, c, san.Fault{
			Kind: san.FaultHang, Tool: "lvchange", Match: "-aey", After: true, For: 300 * time.Millisecond, Times: 1,
		})
		impatient, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		xml := cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"})
		h.Engine().Hook(impatient, api.HookCall{Guest: "vm1", Op: "prepare", SubOp: "begin", Extra: "-", XML: xml, Stamp: h.Stamp()})
		cluster.AwaitSettled(t, h)
		assert.Equal(t, "un", h.Mode("vm1"))
		calls, err := h.Store().HookCalls(ctx, 1, "")
		require.NoError(t, err)
		assert.Equal(t, "gone", calls[0].Verdict)
	})
}

func TestRebootDropsTheHolds(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	h.PowerCut()
	h.Boot()
	assert.Zero(t, h.Engine().Status(ctx).Holds)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "ex", h.Mode("vm1"))
}

func TestDeadHolder(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "vm1")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	cluster.Define(t, b, "vm1", 1, cluster.Disk{Path: "vm1"})
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	b.PowerCut()
	c.Advance(20 * time.Second)
	err := a.Virt.Start(ctx, "vm1")
	require.Error(t, err)
	assert.Regexp(t, `vg_san/vm1 is held exclusively by kvm-b, a host that is not renewing its leases \(sanlock: fail\); `+
		`sanlock frees it in about .*s, at \d\d:\d\d:\d\d: try again then; do not force the lock`, err.Error())
	c.Advance(90 * time.Second)
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "ex", a.Mode("vm1"))
}

func TestAdoptionRefusedIsAnAlarm(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "vm1")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	a.StopDaemon()
	for _, h := range []*cluster.Host{a, b} {
		_, err := h.Run("lvchange", "-asy", "vg_san/vm1")
		require.NoError(t, err)
	}
	a.BreakGlass.Store(true)
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	a.BreakGlass.Store(false)
	a.StartDaemon()
	s := a.Engine().Status(ctx)
	require.Len(t, s.Pending, 1)
	assert.Equal(t, "sh", s.Pending[0].Actual)
	assert.Contains(t, s.Pending[0].Reason, "held shared by kvm-b")
	_, err := b.Run("lvchange", "-an", "vg_san/vm1")
	require.NoError(t, err)
	cluster.AwaitSettled(t, a)
	assert.Equal(t, "ex", a.Mode("vm1"), "taken when the other has gone")
}

// Somebody drops the lock under a running guest: it is taken again.
func TestLostLockIsTakenAgain(t *testing.T) {
	suite.Ordinary(t)
	_, h := one(t)
	require.NoError(t, h.Virt.Start(ctx, "vm1"))
	_, err := h.Run("lvchange", "-asy", "vg_san/vm1")
	require.NoError(t, err)
	h.Engine().Kick()
	require.Eventually(t, func() bool { return h.Mode("vm1") == "ex" }, cluster.Patience, 5*time.Millisecond)
}

func TestOperator(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a", "kvm-b")
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	cluster.AddVolumes(t, c, "vm1", "other")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	row, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "operator uid 0")
	require.NoError(t, err)
	assert.Equal(t, "COMPLETED", row.State)
	assert.Equal(t, "ex", a.Mode("vm1"))
	_, err = a.Engine().Activate(ctx, api.VolumeRequest{Volume: "/dev/vg_san/vm1"}, "operator uid 0")
	require.NoError(t, err, "asking again is no error")
	_, err = b.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "operator uid 0")
	assert.Equal(t, api.KindHeld, api.KindOf(err))
	_, err = a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "operator uid 0")
	require.NoError(t, err)
	assert.Equal(t, "un", a.Mode("vm1"))
	_, err = a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "operator uid 0")
	require.NoError(t, err, "nothing to do is no error")

	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	_, err = a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "operator uid 0")
	assert.Equal(t, api.KindInUse, api.KindOf(err))
	assert.ErrorContains(t, err, "guest vm1")
	_, err = a.Run("lvchange", "-aey", "vg_san/other")
	require.NoError(t, err)
	_, err = a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/other"}, "operator uid 0")
	assert.Equal(t, api.KindInUse, api.KindOf(err), "somebody else's activation is not touched")
	for name, kind := range map[string]api.Kind{
		"vm1": api.KindBadRequest, "vg_san/-an": api.KindBadRequest, "vg_san/nosuch": api.KindNotFound, "nosuch/lv": api.KindNotFound,
		"vg_plain/x": api.KindOutOfScope,
	} {
		_, err = a.Engine().Activate(ctx, api.VolumeRequest{Volume: name}, "operator uid 0")
		assert.Equal(t, kind, api.KindOf(err), "%s: %v", name, err)
	}
}

// Somebody removes by hand what an operator has activated: nobody can give that up any more.
func TestOperatorsVolumeIsRemoved(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "image")
	_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/image"}, "operator uid 0")
	require.NoError(t, err)
	_, err = a.Run("lvremove", "-y", "vg_san/image")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		a.Engine().Kick()
		return a.Engine().Status(ctx).Holds == api.HoldCounts{}
	}, cluster.Patience, 20*time.Millisecond)
}

// A guest that has ignored a `virsh reboot`: libvirt writes its status file, without a process, before
// the `prepare` hook of its next start.
func TestStartAfterAnIgnoredReboot(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.NewWith(t, cluster.Options{Hosts: []string{"kvm-a", "kvm-b"}, IgnoredReboot: true})
	a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
	a.StartDaemon()
	b.StartDaemon()
	cluster.AddVolumes(t, c, "vm1")
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	for range 2 {
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
		require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
		cluster.AwaitMode(t, b, "ex")
		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
	}
}

// Somebody removes a whole volume group in which an operator has a volume.
func TestOperatorsVolumeGroupIsRemoved(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.New(t, "kvm-a")
	a := c.Hosts["kvm-a"]
	cluster.AddVolumes(t, c, "image")
	_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/image"}, "operator uid 0")
	require.NoError(t, err)
	a.StopDaemon()
	_, err = a.Run("lvremove", "-y", "vg_san/image")
	require.NoError(t, err)
	_, err = a.Run("vgchange", "--lockstop", "vg_san")
	require.NoError(t, err)
	a.SeeVG("vg_san", false)
	a.StartDaemon()
	require.Eventually(t, func() bool {
		a.Engine().Kick()
		return a.Engine().Status(ctx).Holds == api.HoldCounts{}
	}, cluster.Patience, 20*time.Millisecond)
	assert.Empty(t, a.Engine().Status(ctx).Pending)
}

// A disk on a volume that an operator has activated passes to the guest.
func TestAttachOfAnOperatorsVolume(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	cluster.AddVolumes(t, c, "data")
	_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/data"}, "operator uid 0")
	require.NoError(t, err)
	require.NoError(t, a.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: "/dev/vg_san/data", Target: "vdb", Format: "raw"}, false))
	require.NoError(t, a.Engine().SyncHolds(ctx, cluster.UUID(1)))
	assert.Empty(t, a.Engine().HoldsBy(model.OwnerOperator))
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
	cluster.AwaitMode(t, b, "ex")
	assert.Equal(t, "ex", b.Mode("data"))
}

// With on_crash "preserve" a guest whose system has crashed stays, with its disks open.
func TestPanickedGuestKeepsItsVolumes(t *testing.T) {
	suite.Ordinary(t)
	c, a, b := two(t)
	require.NoError(t, a.Virt.Panic(ctx, "vm1"))
	c.Advance(10 * time.Minute)
	a.Engine().Kick()
	cluster.AwaitSettled(t, a)
	assert.Equal(t, "ex", a.Mode("vm1"))
	require.ErrorContains(t, b.Virt.Start(ctx, "vm1"), "vg_san/vm1 is held exclusively by kvm-a")
	require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
}
