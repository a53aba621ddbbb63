package hosts

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

func TestHAPowerCut(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewWithHA(t, api.HAArgs{Hosts: &[]string{"kvm-a", "kvm-c"}})
	r.PutFile(r.A, rig.VM1TPM, "newest")
	r.Supervise(time.Second)
	r.A.PowerCut()
	r.Cluster.Cut.Set(func(_, _, _ string) bool { return true })
	r.Supervise(50 * time.Second)
	assert.Nil(t, r.RunningHost())
	assert.Equal(t, "waiting", r.HAStatus(r.B).HA.State)
	assert.Equal(t, api.Unknown, r.HAStatus(r.B).State)
	assert.Equal(t, c, r.Restarted())
	assert.Equal(t, "newest", cluster.HostFile(c, rig.VM1TPM))
	r.A.Boot()
	r.Sync()
	r.Supervise(time.Minute)
	assert.Equal(t, c, r.RunningHost())
	assert.Equal(t, 1, r.HAStatus(r.A).HA.Restarts)
	r.Cluster.Advance(11 * time.Minute)
	r.Sync()
	assert.Zero(t, r.HAStatus(r.A).HA.Restarts)
}

func TestHARestarts(t *testing.T) {
	suite.Ordinary(t)
	for name, fail := range map[string]func(r *rig.Rig){
		"crashed QEMU": func(r *rig.Rig) { require.NoError(r.T, r.A.Virt.Crash(ctx, "vm1")) },
		"quick reboot": func(r *rig.Rig) { r.A.PowerCut(); r.A.Boot(); r.Sync() },
		"host shutdown": func(r *rig.Rig) {
			r.A.GoingDown.Store(true)
			r.A.Unguarded.Store(true)
			require.NoError(r.T, r.A.Virt.Shutdown(ctx, "vm1"))
		},
		"lease lost": func(r *rig.Rig) {
			require.NoError(r.T, r.A.LVM.LoseLockspace("vg_san"))
			require.NoError(r.T, r.A.Virt.Crash(ctx, "vm1"))
		},
		"all lose the storage, and their daemons restart": func(r *rig.Rig) {
			require.NoError(r.T, r.A.Virt.KillQEMU(ctx, "vm1"))
			for _, h := range r.Cluster.Hosts {
				require.NoError(r.T, h.LVM.DropLockspace("vg_san"))
			}
			require.NoError(r.T, r.A.Virt.Notice(ctx, "vm1"))
			r.Cluster.Advance(time.Hour) // past the boot window
			for _, h := range r.Cluster.Hosts {
				h.StopDaemon()
				h.StartDaemon()
			}
			r.Sync()
		},
		"destination dies before it takes over": func(r *rig.Rig) {
			require.NoError(r.T, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{}))
			r.B.PowerCut()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, _ := rig.NewWithHA(t, api.HAArgs{})
			fail(r)
			r.Restarted()
		})
	}
}

// destroyAfterSwitchover stops the guest on kvm-b while kvm-a, which has failed, still shares the record. kvm-b fails next.
func destroyAfterSwitchover(r *rig.Rig) {
	_ = fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
		if step == fakevirt.StepSwitched {
			r.A.PowerCut()
		}
		return nil
	}})
	r.Cluster.Cut.Set(func(_, _, _ string) bool { return true })
	r.B.Daemon().Engine.Hooks.Tracker.Sync(ctx, cluster.UUID(1))
	require.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
	r.B.PowerCut()
}

func TestHALeavesAlone(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		event func(r *rig.Rig)
		want  string
	}{
		"shutdown": {func(r *rig.Rig) { require.NoError(r.T, r.A.Virt.Shutdown(ctx, "vm1")); r.A.PowerCut() }, "stopped"},
		"destroyed while the daemon is down": {func(r *rig.Rig) {
			r.A.StopDaemon()
			require.NoError(r.T, r.A.Virt.Destroy(ctx, "vm1"))
			r.A.StartDaemon()
			r.B.Node().Supervisor.Pass(ctx)
			r.Sync()
		}, "stopped"},
		"destroyed right after a migration": {func(r *rig.Rig) {
			require.NoError(r.T, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{}))
			require.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
		}, "stopped"},
		"destroyed on the destination after the source has failed": {destroyAfterSwitchover, "stopped"},
		"the same, and the source reboots": {func(r *rig.Rig) {
			destroyAfterSwitchover(r)
			r.A.Boot()
			r.Sync()
		}, "stopped"},
		"no watchdog": {func(r *rig.Rig) {
			r.A.Unguarded.Store(true)
			r.Cluster.Advance(time.Minute)
			r.Sync()
			r.A.PowerCut()
		}, "blocked"},
		"stopped before the restart": {func(r *rig.Rig) {
			require.NoError(r.T, r.A.Virt.Crash(ctx, "vm1"))
			require.NoError(r.T, r.B.Node().Registry.SetStopped(ctx, cluster.UUID(1)))
		}, "stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			r, third := rig.NewWithHA(t, api.HAArgs{})
			c.event(r)
			r.Until("the record says "+c.want, func() bool {
				r.Supervise(time.Second)
				require.True(t, r.RunningHost() == nil, "vm1 runs")
				return r.HAStatus(third).HA.State == c.want
			})
			r.Supervise(3 * time.Minute)
			assert.Nil(t, r.RunningHost())
		})
	}
}

// Terminating the destination's QEMU aborts a migration, but does not stop the guest.
func TestHASurvivesAnAbortedArrival(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewWithHA(t, api.HAArgs{})
	require.Error(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
		if step != fakevirt.StepPerforming {
			return nil
		}
		require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
		return assert.AnError
	}}))
	first := r.Registration(r.A).Run.Serial
	r.Until("the source has opened a new run", func() bool {
		r.Supervise(time.Second)
		r.Sync()
		return r.Registration(r.A).Run.Serial > first
	})
	r.A.PowerCut()
	r.Restarted()
}

func TestHAIgnoresAPartition(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewWithHA(t, api.HAArgs{})
	r.Cluster.Cut.Set(func(_, _, _ string) bool { return true })
	r.Supervise(5 * time.Minute)
	assert.Equal(t, r.A, r.RunningHost())
	assert.Zero(t, r.HAStatus(c).HA.Restarts)
}

func TestHAWaitsForAFailedHostThatSharesAVolume(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewRegistered(t)
	cluster.AddVolumes(t, r.Cluster, "common")
	common := cluster.Disk{Path: "common", Extra: "<readonly/>"}
	r.RedefineVM1(cluster.Disk{Path: "vm1"}, common)
	r.Sync()
	r.StartOn(r.A)
	r.SucceedsOn(r.A, api.KindHAEnable, api.HAArgs{Guest: "vm1"})
	cluster.Define(t, r.B, "reader", 7, common)
	require.NoError(t, r.B.Virt.Start(ctx, "reader"))
	r.Sync()

	r.B.PowerCut()
	require.NoError(t, r.A.Virt.Crash(ctx, "vm1"))
	r.Supervise(50 * time.Second)
	require.Nil(t, r.RunningHost())
	require.Zero(t, r.HAStatus(r.A).HA.Restarts, "a start that must wait for the host's leases is not counted")
	r.Restarted()
}

func TestHARetriesFailedStartsWithoutALimit(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewWithHA(t, api.HAArgs{MaxRestarts: new(2)})
	tries := map[string]int{}
	r.Cluster.Spy.Set(func(host string, call fakevirt.HookCall) {
		if call.Op == "prepare" {
			tries[host]++
			r.Cluster.Hosts[host].QEMUs.FailNext.Store(true)
		}
	})
	require.NoError(t, r.A.Virt.Crash(ctx, "vm1"))
	r.Until("each host has failed three times", func() bool {
		r.Supervise(time.Second)
		return min(tries["kvm-a"], tries["kvm-b"], tries["kvm-c"]) >= 3
	})
	assert.Equal(t, "restarting", r.HAStatus(c).HA.State)
	assert.Contains(t, rig.ProblemsOf(r.B), "cannot restart guest vm1 on kvm-b")
	e, _ := c.Node().Registry.Lookup(cluster.UUID(1))
	assert.Len(t, e.Guest.Run.Attempts, 3, "the record does not grow")
	r.Cluster.Spy.Set(nil)
	r.Restarted()
	assert.Equal(t, 1, r.HAStatus(c).HA.Restarts)
}

func TestHAGivesUpAGuestThatKeepsCrashing(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewWithHA(t, api.HAArgs{MaxRestarts: new(3)})
	for range 3 {
		require.NoError(t, r.RunningHost().Virt.Crash(ctx, "vm1"))
		r.Restarted()
	}
	require.NoError(t, r.RunningHost().Virt.Crash(ctx, "vm1"))
	r.Supervise(2 * time.Minute)
	assert.Nil(t, r.RunningHost())
	assert.Contains(t, rig.ProblemsOf(r.B), "guest vm1 is not restarted: it has failed after 3 restarts")
	r.StartOn(r.B)
	r.SetMemory(c, 1024)
	r.PutFile(c, "/usr/bin/swtpm", "")
	assert.Equal(t, "protected", r.HAStatus(c).HA.State)
}

func TestAllowedHostsOfAnHAGuestNeedWatchdogs(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	allow := func(hosts ...string) api.GuestSetArgs {
		return api.GuestSetArgs{Guest: "vm1", RuleChange: api.RuleChange{Hosts: &hosts}}
	}
	r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
	r.B.Unguarded.Store(true)
	r.SucceedsOn(r.A, api.KindGuestSet, allow("kvm-b"))
	r.SucceedsOn(r.A, api.KindGuestSet, allow("kvm-a"))
	r.SucceedsOn(r.A, api.KindHAEnable, api.HAArgs{Guest: "vm1"})
	r.Rejects(api.KindGuestSet, allow("kvm-a", "kvm-b"), "kvm-b has no working watchdog")
	r.B.Unguarded.Store(false)
	r.SucceedsOn(r.A, api.KindGuestSet, allow("kvm-a", "kvm-b"))
}

func TestHAEnableRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	args := api.HAArgs{Guest: "vm1"}
	r.Rejects(api.KindHAEnable, args, "is not registered")
	r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
	r.Rejects(api.KindHAEnable, api.HAArgs{Guest: "vm1", Hosts: &[]string{"kvm-x"}}, `unknown host "kvm-x"`)
	r.Rejects(api.KindHAEnable, api.HAArgs{Guest: "vm1", MaxRestarts: new(0)}, "invalid number of restarts")
	r.B.Unguarded.Store(true)
	r.Rejects(api.KindHAEnable, args, "kvm-b has no working watchdog")
	r.B.Unguarded.Store(false)
	r.PutFile(r.A, "/srv/data.img", "data")
	r.RedefineVM1(cluster.Disk{Path: "vm1"}, cluster.Disk{Path: "/srv/data.img"})
	r.Sync()
	r.Rejects(api.KindHAEnable, args, "disk vdb is on local storage (/srv/data.img)")
	r.RedefineVM1(cluster.Disk{Path: "vm1", Extra: "<shareable/>"})
	r.Sync()
	r.Rejects(api.KindHAEnable, args, "no exclusively locked volume")
	r.RedefineVM1(cluster.Disk{Path: "vm1"})
	r.Sync()
	r.SucceedsOn(r.A, api.KindHAEnable, args)
	r.Rejects(api.KindGuestUnregister, rig.VM1Args, "ha disable")
	r.SucceedsOn(r.B, api.KindHADisable, rig.VM1Args)
	assert.Nil(t, r.Registration(r.A).HA)
}
