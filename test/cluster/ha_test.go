package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

func TestHAPowerCut(t *testing.T) {
	suite.Ordinary(t)
	r, c := haRig(t, api.HAArgs{Hosts: &[]string{"kvm-a", "kvm-c"}})
	r.putFile(r.a, vm1TPM, "newest")
	r.supervise(time.Second)
	r.a.PowerCut()
	r.c.Cut.Set(func(_, _, _ string) bool { return true })
	r.supervise(50 * time.Second)
	assert.Nil(t, r.runner())
	assert.Equal(t, "waiting", r.haStatus(r.b).HA.State)
	assert.Equal(t, api.Unknown, r.haStatus(r.b).State)
	assert.Equal(t, c, r.restarted())
	assert.Equal(t, "newest", hostFile(c, vm1TPM))
	r.a.Boot()
	r.sync()
	r.supervise(time.Minute)
	assert.Equal(t, c, r.runner())
	assert.Equal(t, 1, r.haStatus(r.a).HA.Restarts)
	r.c.Advance(11 * time.Minute)
	r.sync()
	assert.Zero(t, r.haStatus(r.a).HA.Restarts)
}

func TestHARestarts(t *testing.T) {
	suite.Ordinary(t)
	for name, fail := range map[string]func(r *rig){
		"crashed QEMU": func(r *rig) { require.NoError(r.t, r.a.Virt.Crash(ctx, "vm1")) },
		"quick reboot": func(r *rig) { r.a.PowerCut(); r.a.Boot(); r.sync() },
		"host shutdown": func(r *rig) {
			r.a.goingDown.Store(true)
			r.a.unguarded.Store(true)
			require.NoError(r.t, r.a.Virt.Shutdown(ctx, "vm1"))
		},
		"lease lost": func(r *rig) {
			require.NoError(r.t, r.a.LVM.LoseLockspace("vg_san"))
			require.NoError(r.t, r.a.Virt.Crash(ctx, "vm1"))
		},
		"all lose the storage, and their daemons restart": func(r *rig) {
			require.NoError(r.t, r.a.Virt.KillQEMU(ctx, "vm1"))
			for _, h := range r.c.Hosts {
				require.NoError(r.t, h.LVM.DropLockspace("vg_san"))
			}
			require.NoError(r.t, r.a.Virt.Notice(ctx, "vm1"))
			r.c.Advance(time.Hour) // past the boot window
			for _, h := range r.c.Hosts {
				h.StopDaemon()
				h.StartDaemon()
			}
			r.sync()
		},
		"destination dies before it takes over": func(r *rig) {
			require.NoError(r.t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{}))
			r.b.PowerCut()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, _ := haRig(t, api.HAArgs{})
			fail(r)
			r.restarted()
		})
	}
}

// destroyAfterSwitchover stops the guest on kvm-b while kvm-a, which has failed, still shares the record. kvm-b fails next.
func destroyAfterSwitchover(r *rig) {
	_ = fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
		if step == fakevirt.StepSwitched {
			r.a.PowerCut()
		}
		return nil
	}})
	r.c.Cut.Set(func(_, _, _ string) bool { return true })
	r.b.Daemon().engine.Hooks.Tracker.Sync(ctx, UUID(1))
	require.NoError(r.t, r.b.Virt.Destroy(ctx, "vm1"))
	r.b.PowerCut()
}

func TestHALeavesAlone(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		event func(r *rig)
		want  string
	}{
		"shutdown": {func(r *rig) { require.NoError(r.t, r.a.Virt.Shutdown(ctx, "vm1")); r.a.PowerCut() }, "stopped"},
		"destroyed while the daemon is down": {func(r *rig) {
			r.a.StopDaemon()
			require.NoError(r.t, r.a.Virt.Destroy(ctx, "vm1"))
			r.a.StartDaemon()
			r.b.Node().Supervisor.Pass(ctx)
			r.sync()
		}, "stopped"},
		"destroyed right after a migration": {func(r *rig) {
			require.NoError(r.t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{}))
			require.NoError(r.t, r.b.Virt.Destroy(ctx, "vm1"))
		}, "stopped"},
		"destroyed on the destination after the source has failed": {destroyAfterSwitchover, "stopped"},
		"the same, and the source reboots": {func(r *rig) {
			destroyAfterSwitchover(r)
			r.a.Boot()
			r.sync()
		}, "stopped"},
		"no watchdog": {func(r *rig) {
			r.a.unguarded.Store(true)
			r.c.Advance(time.Minute)
			r.sync()
			r.a.PowerCut()
		}, "blocked"},
		"stopped before the restart": {func(r *rig) {
			require.NoError(r.t, r.a.Virt.Crash(ctx, "vm1"))
			require.NoError(r.t, r.b.Node().Registry.SetStopped(ctx, UUID(1)))
		}, "stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			r, third := haRig(t, api.HAArgs{})
			c.event(r)
			r.until("the record says "+c.want, func() bool {
				r.supervise(time.Second)
				require.True(t, r.runner() == nil, "vm1 runs")
				return r.haStatus(third).HA.State == c.want
			})
			r.supervise(3 * time.Minute)
			assert.Nil(t, r.runner())
		})
	}
}

// Terminating the destination's QEMU aborts a migration, but does not stop the guest.
func TestHASurvivesAnAbortedArrival(t *testing.T) {
	suite.Ordinary(t)
	r, _ := haRig(t, api.HAArgs{})
	require.Error(t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
		if step != fakevirt.StepPerforming {
			return nil
		}
		require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))
		return assert.AnError
	}}))
	first := r.registration(r.a).Run.Serial
	r.until("the source has opened a new run", func() bool { r.supervise(time.Second); r.sync(); return r.registration(r.a).Run.Serial > first })
	r.a.PowerCut()
	r.restarted()
}

func TestHAIgnoresAPartition(t *testing.T) {
	suite.Ordinary(t)
	r, c := haRig(t, api.HAArgs{})
	r.c.Cut.Set(func(_, _, _ string) bool { return true })
	r.supervise(5 * time.Minute)
	assert.Equal(t, r.a, r.runner())
	assert.Zero(t, r.haStatus(c).HA.Restarts)
}

func TestHAWaitsForAFailedHostThatSharesAVolume(t *testing.T) {
	suite.Ordinary(t)
	r, _ := registeredRig(t)
	lvs(t, r.c, "common")
	common := Disk{Path: "common", Extra: "<readonly/>"}
	r.redefineVM1(Disk{Path: "vm1"}, common)
	r.sync()
	r.startOn(r.a)
	r.succeedsOn(r.a, api.KindHAEnable, api.HAArgs{Guest: "vm1"})
	define(t, r.b, "reader", 7, common)
	require.NoError(t, r.b.Virt.Start(ctx, "reader"))
	r.sync()

	r.b.PowerCut()
	require.NoError(t, r.a.Virt.Crash(ctx, "vm1"))
	r.supervise(50 * time.Second)
	require.Nil(t, r.runner())
	require.Zero(t, r.haStatus(r.a).HA.Restarts, "a start that must wait for the host's leases is not counted")
	r.restarted()
}

func TestHARetriesFailedStartsWithoutALimit(t *testing.T) {
	suite.Ordinary(t)
	r, c := haRig(t, api.HAArgs{MaxRestarts: new(2)})
	tries := map[string]int{}
	r.c.Spy.Set(func(host string, call fakevirt.HookCall) {
		if call.Op == "prepare" {
			tries[host]++
			r.c.Hosts[host].qemus.FailNext.Store(true)
		}
	})
	require.NoError(t, r.a.Virt.Crash(ctx, "vm1"))
	r.until("each host has failed three times", func() bool {
		r.supervise(time.Second)
		return min(tries["kvm-a"], tries["kvm-b"], tries["kvm-c"]) >= 3
	})
	assert.Equal(t, "restarting", r.haStatus(c).HA.State)
	assert.Contains(t, problemsOf(r.b), "cannot restart guest vm1 on kvm-b")
	e, _ := c.Node().Registry.Lookup(UUID(1))
	assert.Len(t, e.Guest.Run.Attempts, 3, "the record does not grow")
	r.c.Spy.Set(nil)
	r.restarted()
	assert.Equal(t, 1, r.haStatus(c).HA.Restarts)
}

func TestHAGivesUpAGuestThatKeepsCrashing(t *testing.T) {
	suite.Ordinary(t)
	r, c := haRig(t, api.HAArgs{MaxRestarts: new(3)})
	for range 3 {
		require.NoError(t, r.runner().Virt.Crash(ctx, "vm1"))
		r.restarted()
	}
	require.NoError(t, r.runner().Virt.Crash(ctx, "vm1"))
	r.supervise(2 * time.Minute)
	assert.Nil(t, r.runner())
	assert.Contains(t, problemsOf(r.b), "guest vm1 is not restarted: it has failed after 3 restarts")
	r.startOn(r.b)
	assert.Equal(t, "protected", r.haStatus(c).HA.State)
}

func TestHAEnableRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	args := api.HAArgs{Guest: "vm1"}
	r.rejects(api.KindHAEnable, args, "is not registered")
	r.succeedsOn(r.a, api.KindGuestRegister, vm1Args)
	r.rejects(api.KindHAEnable, api.HAArgs{Guest: "vm1", Hosts: &[]string{"kvm-x"}}, `unknown host "kvm-x"`)
	r.rejects(api.KindHAEnable, api.HAArgs{Guest: "vm1", MaxRestarts: new(0)}, "invalid number of restarts")
	r.b.unguarded.Store(true)
	r.rejects(api.KindHAEnable, args, "kvm-b has no working watchdog")
	r.b.unguarded.Store(false)
	r.putFile(r.a, "/srv/data.img", "data")
	r.redefineVM1(Disk{Path: "vm1"}, Disk{Path: "/srv/data.img"})
	r.sync()
	r.rejects(api.KindHAEnable, args, "disk vdb is on local storage (/srv/data.img)")
	r.redefineVM1(Disk{Path: "vm1", Extra: "<shareable/>"})
	r.sync()
	r.rejects(api.KindHAEnable, args, "no exclusively locked volume")
	r.redefineVM1(Disk{Path: "vm1"})
	r.sync()
	r.succeedsOn(r.a, api.KindHAEnable, args)
	r.rejects(api.KindGuestUnregister, vm1Args, "ha disable")
	r.succeedsOn(r.b, api.KindHADisable, vm1Args)
	assert.Nil(t, r.registration(r.a).HA)
}
