package locking

import (
	"slices"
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

// stateOn returns libvirt's state of vm1 on a host.
func stateOn(c *cluster.Cluster, h *cluster.Host) string {
	return c.LastChange(h.Name, "vm1").State
}

// fenced waits until the source's copy of vm1 is isolated and paused, and checks that the destination's is intact.
func fenced(t *testing.T, c *cluster.Cluster, source, destination *cluster.Host) {
	t.Helper()
	require.Eventually(t, func() bool {
		source.Engine().Kick()
		return target(t, source) == "error" && stateOn(c, source) == "paused"
	}, cluster.Patience, 20*time.Millisecond)
	assert.Equal(t, "running", stateOn(c, destination))
	assert.True(t, canWrite(destination, "vm1"))
	assert.Equal(t, "sh sh", source.Mode("vm1")+" "+destination.Mode("vm1"))
}

// loseReply migrates vm1 and has libvirt resume the source after the switch. before runs just ahead of that.
func loseReply(t *testing.T, from, to *cluster.Host, before func()) {
	t.Helper()
	err := fakevirt.Migrate(ctx, from.Virt, to.Virt, "vm1", fakevirt.MigrateOptions{Step: doAt(fakevirt.StepSwitched, func() error {
		before()
		return fakevirt.ErrReplyLost
	})})
	require.ErrorIs(t, err, fakevirt.ErrReplyLost)
}

func TestResumedSourceIsFenced(t *testing.T) {
	suite.Ordinary(t)
	t.Run("until it is destroyed", func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		loseReply(t, a, b, func() {})
		fenced(t, c, a, b)
		problem(t, a, isHere+isIsolated+destroyIt)

		// It needs neither the destination nor the daemon's memory to stay so.
		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
		cluster.AwaitMode(t, b, "un")
		b.StopDaemon()
		a.StopDaemon()
		require.NoError(t, a.Virt.Resume(ctx, "vm1"))
		a.StartDaemon()
		problem(t, a, isIsolated+destroyIt)
		assert.Equal(t, "paused sh", stateOn(c, a)+" "+a.Mode("vm1"))
		_, err := a.Engine().Share(ctx, "kvm-b", api.LendRequest{UUID: cluster.UUID(1), Guest: "vm1"})
		require.ErrorContains(t, err, "was left paused on kvm-a")

		require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
		cluster.AwaitMode(t, a, "un")
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
		assert.True(t, canWrite(a, "vm1"))
	})
	t.Run("both daemons were down", func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		loseReply(t, a, b, func() { a.StopDaemon(); b.StopDaemon() })
		b.StartDaemon()
		a.StartDaemon()
		fenced(t, c, a, b)
	})
	t.Run("after a partition and a restart", func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		var down atomic.Bool
		c.Cut.Set(func(string, string, string) bool { return down.Load() })
		loseReply(t, a, b, func() { down.Store(true) })
		require.Eventually(t, func() bool {
			a.Engine().Kick()
			steps, err := a.Store().HandoffSteps(ctx, "vm1", 50)
			return err == nil && slices.ContainsFunc(steps, func(s model.HandoffStep) bool { return s.Step == model.StepTakenBack })
		}, cluster.Patience, 20*time.Millisecond)
		// Further attempts, before and after the restart, do not erase which side this host is.
		attempt := func() {
			answer, err := a.Engine().Share(ctx, "kvm-c", api.LendRequest{UUID: cluster.UUID(1), Guest: "vm1"})
			require.NoError(t, err)
			require.False(t, answer.Migrating)
		}
		attempt()
		a.StopDaemon()
		a.StartDaemon()
		attempt()
		assert.True(t, canWrite(a, "vm1"), "it cannot know")
		down.Store(false)
		fenced(t, c, a, b)
	})
	t.Run("the destination was the previous source", func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
		loseReply(t, b, a, func() {})
		fenced(t, c, b, a)
		assert.Zero(t, cutOffs(t, a))
	})
	t.Run("a striped volume", func(t *testing.T) {
		c := cluster.New(t, "kvm-a", "kvm-b")
		a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
		c.WithoutGate()
		_, err := c.SAN.AddLV("vg_san", san.LVSpec{Name: "vm1", Type: "striped"})
		require.NoError(t, err)
		cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
		require.NoError(t, a.Virt.Start(ctx, "vm1"))
		loseReply(t, a, b, func() {})
		fenced(t, c, a, b)
	})
	t.Run("paused although dmsetup fails", func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Tool: "dmsetup", Match: "wipe_table", Stderr: "Command failed.\n"})
		loseReply(t, a, b, func() {})
		problem(t, a, "stale domain cannot be isolated from its volumes")
		assert.Equal(t, "paused", stateOn(c, a))
	})
}

// The destination's shared lock outlasts a failed migration, which must not count as a takeover.
func TestResumedSourceOfAFailedMigrationRuns(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		id := cluster.AddFault(t, c, san.Fault{
			Kind: san.FaultExit, Tool: "lvchange", Match: "-an", Stderr: "  Logical volume vg_san/vm1 in use.\n",
		})
		require.Error(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1",
			fakevirt.MigrateOptions{Step: failAt(fakevirt.StepPerformed, fakevirt.ErrAborted)}))
		require.ErrorContains(t, b.Virt.Start(ctx, "vm1"), "is held shared by kvm-a")
		time.Sleep(2 * time.Minute)
		assert.Equal(t, "running sh sh", stateOn(c, a)+" "+a.Mode("vm1")+" "+b.Mode("vm1"))
		require.NoError(t, c.SAN.ClearFaults(id))
		time.Sleep(time.Minute)
		assert.Equal(t, "ex", a.Mode("vm1"))
		assert.Zero(t, cutOffs(t, a))
	})
}

// A paused source asks again without waiting for the periodic pass, and is isolated although the guest has ended there.
func TestLeftOverIsIsolatedPromptly(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		c, a, b := twoWithoutGate(t)
		var down atomic.Bool
		c.Cut.Set(func(_, _, path string) bool { return down.Load() && path == api.CallGuest.Path })
		down.Store(true)
		leftOver(t, a, b)
		a.Engine().Kick()
		b.Engine().Kick()
		time.Sleep(time.Second)
		require.NoError(t, b.Virt.Destroy(ctx, "vm1"))
		time.Sleep(time.Second)
		require.Equal(t, "linear", target(t, a))
		down.Store(false)
		time.Sleep(11 * time.Second)
		assert.Equal(t, "error", target(t, a))
	})
}
