package locking

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

func TestRunSelectsVolumes(t *testing.T) {
	suite.Ordinary(t)
	c, a, _ := cluster.ToolHosts(t)
	cluster.AddVolumes(t, c, "blank", "dangling")
	cluster.MakeOverlay(t, c, "spare", "/dev/vg_san/base", "raw")
	cluster.MakeOverlay(t, c, "dangling", "/dev/vg_san/removed", "raw")
	for name, tc := range map[string]struct {
		req          api.ProcessHoldRequest
		modes, error string
	}{
		"guest":        {req: cluster.WholeGuest, modes: "ex sh un"},
		"shared":       {req: api.ProcessHoldRequest{Guest: "vm1", Shared: true}, modes: "sh sh un"},
		"volume twice": {req: api.ProcessHoldRequest{Volumes: []string{"vg_san/vm1", "/dev/vg_san/vm1"}}, modes: "ex sh un"},
		"named base":   {req: api.ProcessHoldRequest{Guest: "vm1", Volumes: []string{"vg_san/base"}}, modes: "ex ex un"},
		"never probed": {req: api.ProcessHoldRequest{Volumes: []string{"vg_san/spare"}}, modes: "un un ex"},
		"damaged images": {
			req: api.ProcessHoldRequest{Volumes: []string{"vg_san/spare", "vg_san/blank", "vg_san/dangling"}, Format: "qcow2"}, modes: "un sh ex",
		},
		"nothing":        {error: "specify a guest"},
		"unknown guest":  {req: api.ProcessHoldRequest{Guest: "vm9"}, error: "guest vm9 is not defined on kvm-a"},
		"unknown volume": {req: api.ProcessHoldRequest{Guest: "vm1", Volumes: []string{"vg_san/nosuch"}}, error: "nosuch does not exist"},
		"unknown format": {req: api.ProcessHoldRequest{Guest: "vm1", Format: "vdi"}, error: "invalid format"},
	} {
		if err := cluster.StartTool(a, cluster.FirstTool, tc.req); tc.error != "" {
			require.ErrorContains(t, err, tc.error, name)
		} else {
			require.NoError(t, err, name)
			assert.Equal(t, tc.modes, cluster.ToolModes(a), name)
			assert.Empty(t, cluster.ExitTool(t, a, cluster.FirstTool), name)
		}
		assert.Equal(t, "un un un", cluster.ToolModes(a), name)
	}
}

func TestRunLastsAsLongAsTheProcess(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := cluster.ToolHosts(t)
	require.NoError(t, cluster.StartTool(a, cluster.FirstTool, cluster.WholeGuest))
	a.StopDaemon()
	a.StartDaemon()
	early, err := a.Engine().ReleaseProcess(ctx, cluster.FirstTool.PID)
	require.NoError(t, err)
	assert.Len(t, early.Remaining, 2)

	const holder = `"a tool" (virtlvm run, pid 5000001)`
	require.ErrorContains(t, b.Virt.Start(ctx, "vm1"), holder)
	require.ErrorContains(t, cluster.StartTool(a, cluster.SecondTool, cluster.WholeGuest), holder)
	_, err = a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "operator uid 0")
	require.ErrorContains(t, err, holder)
	assert.Equal(t, "ex sh un", cluster.ToolModes(a))

	// Nothing reports the exit, and the PID is reused.
	a.Processes.Store(run.Process{PID: cluster.FirstTool.PID, Start: 2}, true)
	a.Processes.Delete(cluster.FirstTool)
	require.Eventually(t, func() bool { return cluster.ToolModes(a) == "un un un" }, cluster.Patience, 10*time.Millisecond)
}

func TestRunKeepsAnOpenVolume(t *testing.T) {
	suite.Ordinary(t)
	_, a, _ := cluster.ToolHosts(t)
	require.NoError(t, cluster.StartTool(a, cluster.FirstTool, cluster.WholeGuest))
	require.NoError(t, a.LVM.Open("vg_san", "vm1", 4711))
	a.Requester.Set(cluster.FirstTool.PID)
	require.ErrorContains(t, a.Virt.Start(ctx, "vm1"), "vg_san/vm1 is open on this host")
	remaining := cluster.ExitTool(t, a, cluster.FirstTool)
	require.Len(t, remaining, 1)
	assert.Contains(t, remaining[0], "cannot deactivate vg_san/vm1 yet: it is open")
	assert.Equal(t, "ex", a.Mode("vm1"))
	require.NoError(t, a.LVM.CloseVolume("vg_san", "vm1", 4711))
	require.NoError(t, cluster.StartTool(a, cluster.SecondTool, cluster.WholeGuest))
}

func TestRunWithAGuestStart(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := cluster.ToolHosts(t)
	require.NoError(t, cluster.StartTool(a, cluster.FirstTool, api.ProcessHoldRequest{Guest: "vm1", Shared: true}))
	require.ErrorContains(t, a.Virt.Start(ctx, "vm1"), "wait for that program to exit")
	cluster.ExitTool(t, a, cluster.FirstTool)

	require.NoError(t, cluster.StartTool(a, cluster.FirstTool, api.ProcessHoldRequest{Guest: "vm1", Volumes: []string{"vg_san/base"}}))
	lockChanges := func() int {
		all, err := a.Store().Commands(ctx, api.CommandFilter{Limit: 1000})
		require.NoError(t, err)
		return len(slices.DeleteFunc(all, func(c api.Command) bool {
			return !slices.Contains(c.Argv, "lvchange") || slices.Contains(c.Argv, "--addtag")
		}))
	}
	before := lockChanges()
	require.Positive(t, before)
	a.Requester.Set(cluster.FirstTool.PID)
	runAndStop(t, a)
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
	require.ErrorContains(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}), "wait for that program to exit")
	assert.Equal(t, before, lockChanges(), "the program's locks are neither converted nor released")

	isSeen(t, a)
	assert.Empty(t, cluster.ExitTool(t, a, cluster.FirstTool))
	require.ErrorContains(t, cluster.StartTool(a, cluster.SecondTool, cluster.WholeGuest), "by guest vm1")
	assert.Equal(t, "ex sh un", cluster.ToolModes(a))
	require.NoError(t, fakevirt.Migrate(ctx, a.Virt, b.Virt, "vm1", fakevirt.MigrateOptions{}))
}

func TestRunRefusesTheStartsOfOthers(t *testing.T) {
	suite.Ordinary(t)
	_, a, _ := cluster.ToolHosts(t)
	const refusal = `is held on kvm-a by "a tool" (virtlvm run, pid 5000001); wait for that program to exit`
	for name, req := range map[string]api.ProcessHoldRequest{
		"guest":         cluster.WholeGuest,
		"disk":          {Volumes: []string{"vg_san/vm1"}},
		"backing image": {Volumes: []string{"vg_san/base"}},
	} {
		require.NoError(t, cluster.StartTool(a, cluster.FirstTool, req), name)
		modes := cluster.ToolModes(a)
		a.Requester.Set(cluster.SecondTool.PID)
		require.ErrorContains(t, a.Virt.Start(ctx, "vm1"), refusal, name)
		assert.Equal(t, modes, cluster.ToolModes(a), name)

		// The program's own start entitles nobody else to the next one.
		a.Requester.Set(cluster.FirstTool.PID)
		runAndStop(t, a)
		a.Requester.Set(0)
		require.ErrorContains(t, a.Virt.Start(ctx, "vm1"), refusal, name)
		assert.Empty(t, cluster.ExitTool(t, a, cluster.FirstTool), name)
	}
	require.NoError(t, a.Virt.Start(ctx, "vm1"))
}

func TestRunWithOperatorHolds(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := cluster.ToolHosts(t)
	cluster.ActivateAsOperator(t, a, "spare", "ex")
	require.NoError(t, cluster.StartTool(a, cluster.FirstTool, api.ProcessHoldRequest{Volumes: []string{"vg_san/spare"}}))
	assert.Empty(t, cluster.ExitTool(t, a, cluster.FirstTool))
	cluster.ActivateAsOperator(t, b, "base", "ex")
	require.ErrorContains(t, cluster.StartTool(a, cluster.FirstTool, cluster.WholeGuest), "vg_san/base is held exclusively by kvm-b")
	assert.Equal(t, "un un ex", cluster.ToolModes(a))
}

func TestRunAndTakeoverWithClaims(t *testing.T) {
	suite.Ordinary(t)
	_, hosts := claiming(t, "kvm-a", "kvm-b")
	a, b := hosts[0], hosts[1]
	_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_plain/vm1"}, "operator uid 0")
	require.NoError(t, err)
	require.NoError(t, cluster.StartTool(a, cluster.FirstTool, cluster.WholeGuest))
	a.Requester.Set(cluster.FirstTool.PID)
	runAndStop(t, a)
	require.ErrorContains(t, b.Virt.Start(ctx, "vm1"), "kvm-a")
	assert.Empty(t, cluster.ExitTool(t, a, cluster.FirstTool))
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
}
