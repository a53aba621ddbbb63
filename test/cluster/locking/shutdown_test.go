package locking

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/journal"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// GoingDown is two hosts, vm1 running on kvm-a, where time passes by itself.
func goingDown(t *testing.T, test func(t *testing.T, c *cluster.Cluster, a, b *cluster.Host)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := cluster.NewWith(t, cluster.Options{Hosts: pair(), Timeout: 20 * time.Second, Patience: time.Minute})
		a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
		a.StartDaemon()
		b.StartDaemon()
		vm1Runs(t, c)
		test(t, c, a, b)
	})
}

func lockspaces(t *testing.T, h *cluster.Host) string {
	t.Helper()
	out, err := h.Run("lvmlockctl", "--info")
	require.NoError(t, err)
	return out
}

// A guest that systemd had to kill, after which libvirt ended without calling a hook: its
// status file is still there. Its lease must not outlive the host's shutdown.
func TestHostGoesDown(t *testing.T) {
	suite.Ordinary(t)
	_, a, b := two(t)
	require.NoError(t, a.Virt.KillQEMU(ctx, "vm1"))
	a.Engine().Shutdown(ctx)
	assert.NotContains(t, lockspaces(t, a), "LS sanlock lvm_vg_san")
	require.NoError(t, b.Virt.Start(ctx, "vm1"))
	assert.Equal(t, "ex", b.Mode("vm1"))
}

// What somebody else has activated stays as it is, and its lockspace with it.
func TestHostGoesDownWithAnothersVolume(t *testing.T) {
	suite.Ordinary(t)
	c, a, _ := two(t)
	cluster.AddVolumes(t, c, "vm2")
	_, err := a.Run("lvchange", "-aey", "vg_san/vm2")
	require.NoError(t, err)
	require.NoError(t, a.Virt.KillQEMU(ctx, "vm1"))
	a.Engine().Shutdown(ctx)
	assert.Equal(t, "un", a.Mode("vm1"))
	assert.Equal(t, "ex", a.Mode("vm2"))
	assert.Contains(t, a.Log.String(), "vg_san-vm2 is active")
}

// Where nothing makes systemd end the guests before libvirt, the daemon may be told first.
func TestHostGoesDownBeforeItsGuest(t *testing.T) {
	suite.Ordinary(t)
	goingDown(t, func(t *testing.T, _ *cluster.Cluster, a, b *cluster.Host) {
		time.AfterFunc(10*time.Second, func() { assert.NoError(t, a.Virt.KillQEMU(ctx, vm1)) })
		began := time.Now()
		a.Engine().Shutdown(ctx)
		assert.Less(t, time.Since(began), 15*time.Second)
		assert.NotContains(t, lockspaces(t, a), "LS sanlock lvm_vg_san")
		require.NoError(t, b.Virt.Start(ctx, vm1))
		assert.Equal(t, "ex", b.Mode(vm1))
	})
}

// A guest that still runs is never left without its volume, nor waited for for ever.
func TestHostGoesDownUnderAGuest(t *testing.T) {
	suite.Ordinary(t)
	goingDown(t, func(t *testing.T, _ *cluster.Cluster, a, _ *cluster.Host) {
		began := time.Now()
		a.Engine().Shutdown(ctx)
		assert.Less(t, time.Since(began), 40*time.Second)
		assert.Equal(t, "ex", a.Mode(vm1))
		assert.Contains(t, lockspaces(t, a), "LS sanlock lvm_vg_san")
	})
}

// What an operator has activated would keep the lockspace, and with it sanlock, from stopping.
// What is open is left alone.
func TestHostGoesDownWithAnOperatorsVolume(t *testing.T) {
	suite.Ordinary(t)
	goingDown(t, func(t *testing.T, c *cluster.Cluster, a, _ *cluster.Host) {
		cluster.AddVolumes(t, c, "image", "mounted")
		for _, lv := range []string{"image", "mounted"} {
			_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/" + lv}, "root")
			require.NoError(t, err)
		}
		require.NoError(t, a.Virt.KillQEMU(ctx, vm1))
		require.NoError(t, a.LVM.Open("vg_san", "mounted", 4711))
		a.Engine().Shutdown(ctx)
		assert.Equal(t, "un", a.Mode("image"))
		assert.Equal(t, "ex", a.Mode("mounted"))
		require.NoError(t, a.LVM.CloseVolume("vg_san", "mounted", 4711))
		a.Engine().Shutdown(ctx)
		assert.NotContains(t, lockspaces(t, a), "LS sanlock lvm_vg_san")
	})
}

// A migration that had only asked: libvirt has ended, and nothing of it comes any more. Kept
// shared, the volume would stay so for its source until this host is declared dead.
func TestHostGoesDownUnderAMigration(t *testing.T) {
	suite.Ordinary(t)
	goingDown(t, func(t *testing.T, c *cluster.Cluster, a, b *cluster.Host) {
		_ = migrate(c, "kvm-a", "kvm-b", fakevirt.MigrateOptions{Step: safely(c, fakevirt.StepMigrateHook, func() error {
			b.Engine().Shutdown(ctx)
			assert.Equal(t, "un", b.Mode(vm1))
			return fakevirt.ErrHostGone
		})})
		time.Sleep(time.Minute)
		assert.Equal(t, "ex", a.Mode(vm1))
	})
}

// downPatience is the daemon's for Shutdown.
const downPatience = 45 * time.Second

// goingDownWithTwo is kvm-a with vm1 on vg_san and vm2 on vg_two, both running. An LVM command that
// hangs is given up after 50 s, as by default.
func goingDownWithTwo(t *testing.T, test func(t *testing.T, c *cluster.Cluster, a *cluster.Host)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := cluster.NewWith(t, cluster.Options{
			Hosts: []string{"kvm-a"}, VGs: []san.VGSpec{{Name: "vg_san"}, {Name: "vg_two"}}, Timeout: 40 * time.Second, Patience: time.Minute,
		})
		c.SAN.Grace = 10 * time.Second
		a := c.Hosts["kvm-a"]
		cluster.AddVolumes(t, c, vm1)
		_, err := c.SAN.AddLV("vg_two", san.LVSpec{Name: "vm2"})
		require.NoError(t, err)
		cluster.Define(t, a, vm1, 1, cluster.Disk{Path: vm1})
		cluster.Define(t, a, "vm2", 2, cluster.Disk{Path: "/dev/vg_two/vm2"})
		a.StartDaemon()
		require.NoError(t, a.Virt.Start(ctx, vm1))
		require.NoError(t, a.Virt.Start(ctx, "vm2"))
		test(t, c, a)
	})
}

// shutdown is the engine's, as the daemon calls it, and how long it took.
func shutdown(h *cluster.Host) time.Duration {
	down, done := context.WithTimeout(ctx, downPatience)
	defer done()
	began := time.Now()
	h.Engine().Shutdown(down)
	return time.Since(began)
}

// A volume group whose storage hangs costs the others nothing, and two cost no more time than one.
func TestHostGoesDownWithStorageThatHangs(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct{ volume, stopped string }{
		"one":  {"vg_san/vm1", "vg_two"},
		"both": {"", ""},
	} {
		t.Run(name, func(t *testing.T) {
			goingDownWithTwo(t, func(t *testing.T, c *cluster.Cluster, a *cluster.Host) {
				hang := cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Tool: "lvchange", Match: tt.volume, Stuck: true})
				require.NoError(t, a.Virt.KillQEMU(ctx, vm1))
				require.NoError(t, a.Virt.KillQEMU(ctx, "vm2"))
				assert.LessOrEqual(t, shutdown(a), downPatience)
				for _, vg := range []string{"vg_san", "vg_two"} {
					stays := vg != tt.stopped
					assert.Equal(t, stays, strings.Contains(lockspaces(t, a), "LS sanlock lvm_"+vg), vg)
					assert.Equal(t, stays, strings.Contains(a.Log.String(), "vg="+vg+" err="), "%s in the log", vg)
				}
				require.NoError(t, c.SAN.ClearFaults(hang))
				time.Sleep(time.Minute)
			})
		})
	}
}

// Nor does a command of the last daemon that hangs.
func TestHostGoesDownWithALeftoverThatHangs(t *testing.T) {
	suite.Ordinary(t)
	goingDownWithTwo(t, func(t *testing.T, _ *cluster.Cluster, a *cluster.Host) {
		argv := []string{"lvchange", "-an", "vg_san/vm1"}
		_, err := a.Store().Begin(ctx, journal.Intent{
			Kind: "deactivate", Argv: argv, Targets: []model.Volume{{VG: "vg_san", LV: vm1}}, BootID: a.BootID(),
		}, journal.HoldChange{})
		require.NoError(t, err)
		a.StopDaemon()
		var ended atomic.Bool
		a.Orphan.Set(func() []string {
			if ended.Load() {
				return nil
			}
			return argv
		})
		require.NoError(t, a.Virt.KillQEMU(ctx, vm1))
		require.NoError(t, a.Virt.KillQEMU(ctx, "vm2"))
		d := a.Launch()
		<-d.Serving
		d.Stop()
		<-d.Done
		assert.LessOrEqual(t, shutdown(a), downPatience)
		assert.Equal(t, "ex", a.Mode(vm1), "its end is not known")
		assert.NotContains(t, lockspaces(t, a), "LS sanlock lvm_vg_two")
		ended.Store(true)
		time.Sleep(2 * time.Second)
	})
}

// A guest that still runs is waited for where its volumes are.
func TestHostGoesDownUnderAGuestOfOneVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	goingDownWithTwo(t, func(t *testing.T, _ *cluster.Cluster, a *cluster.Host) {
		require.NoError(t, a.Virt.KillQEMU(ctx, "vm2"))
		time.AfterFunc(5*time.Second, func() {
			assert.NotContains(t, lockspaces(t, a), "LS sanlock lvm_vg_two")
			assert.NoError(t, a.Virt.KillQEMU(ctx, vm1))
		})
		assert.GreaterOrEqual(t, shutdown(a), 5*time.Second)
		assert.NotContains(t, lockspaces(t, a), "LS sanlock lvm_vg_san")
	})
}

// Volumes of a volume group that has left the scope are not ours to give up: nobody waits for them.
func TestHostGoesDownWithAHoldOutOfScope(t *testing.T) {
	suite.Ordinary(t)
	goingDown(t, func(t *testing.T, _ *cluster.Cluster, a, _ *cluster.Host) {
		require.NoError(t, a.LVM.Open("vg_san", vm1, 4711))
		require.NoError(t, a.Virt.Destroy(ctx, vm1))
		a.StopDaemon()
		a.Scope.Set(func(string) bool { return false })
		a.StartDaemon()
		assert.Less(t, shutdown(a), 5*time.Second)
		assert.Equal(t, "ex", a.Mode(vm1))
	})
}

// One look that fails costs the lockspaces nothing that are known.
func TestHostGoesDownWithALookThatFails(t *testing.T) {
	suite.Ordinary(t)
	c := cluster.NewWith(t, cluster.Options{Hosts: []string{"kvm-a"}, VGs: []san.VGSpec{{Name: "vg_san"}, {Name: "vg_two"}}})
	a := c.Hosts["kvm-a"]
	a.StartDaemon()
	require.Eventually(t, func() bool { return len(a.Engine().KnownVGs()) == 2 }, cluster.Patience, time.Millisecond)
	id := cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Tool: "lvmlockctl", Times: 1, Stderr: "no"})
	a.Engine().Shutdown(ctx)
	cluster.AwaitFault(t, c, id)
	assert.NotContains(t, lockspaces(t, a), "LS sanlock lvm_vg")
}

// Systemd ends the unit of a command before the daemon: its volume must not keep the lockspace.
func TestHostGoesDownUnderACommand(t *testing.T) {
	suite.Ordinary(t)
	goingDown(t, func(t *testing.T, c *cluster.Cluster, a, _ *cluster.Host) {
		cluster.AddVolumes(t, c, "copy")
		_, err := a.Engine().Acquire(ctx, activation.Owner{Key: "1"}, "vg_san/copy", model.RoleWritable)
		require.NoError(t, err)
		require.NoError(t, a.LVM.Open("vg_san", "copy", 4711))
		require.NoError(t, a.Virt.KillQEMU(ctx, vm1))
		time.AfterFunc(10*time.Second, func() { assert.NoError(t, a.LVM.CloseVolume("vg_san", "copy", 4711)) })
		a.Engine().Shutdown(ctx)
		assert.Equal(t, "un", a.Mode("copy"))
		assert.NotContains(t, lockspaces(t, a), "LS sanlock lvm_vg_san")
	})
}
