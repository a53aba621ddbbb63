package locking

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/config"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// bootWait is how long a start waits for a lockspace where nothing else is configured.
var bootWait = config.Default().Boot.Wait

// bootedAt lets the daemon of a host, which has booted then, wait as it does where nothing else is configured.
func bootedAt(host string, at *time.Time) func(*cluster.Daemon, *engine.Deps) {
	return func(d *cluster.Daemon, deps *engine.Deps) {
		if d.Host.Name != host {
			return
		}
		settings := deps.Settings
		deps.Uptime = func() time.Duration { return time.Since(*at) }
		deps.Settings = func() env.Settings {
			s := settings()
			s.BootWait, s.LockstartRetry = bootWait, 5*time.Second
			return s
		}
	}
}

// booting is a host that has booted a minute ago, or earlier. Its lockspace is not started: a fault
// keeps it from that, so often.
func booting(t *testing.T, ago time.Duration, fault san.Fault, times int, test func(h *cluster.Host)) {
	t.Helper()
	bootingWith(t, ago, func(h *cluster.Host) {
		if fault.Times = times; times > 0 {
			_, err := h.Cluster.SAN.AddFault(fault)
			require.NoError(h.Cluster.T, err)
		}
	}, test)
}

// storageAfter lets a host find the LUNs of vg_san only after a delay.
func storageAfter(delay time.Duration) func(*cluster.Host) {
	return func(h *cluster.Host) {
		h.SeeVG("vg_san", false)
		time.AfterFunc(delay, func() { h.SeeVG("vg_san", true) })
	}
}

// bootingWith is booting with any preparation, which precedes the start of the daemon.
func bootingWith(t *testing.T, ago time.Duration, prepare, test func(h *cluster.Host)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		booted := time.Now().Add(-ago)
		c := cluster.NewWith(t, cluster.Options{
			Hosts: []string{"kvm-a"}, Timeout: 20 * time.Second, Patience: time.Minute + bootWait, Break: bootedAt("kvm-a", &booted),
		})
		h := c.Hosts["kvm-a"]
		cluster.AddVolumes(t, c, vm1)
		cluster.Define(t, h, vm1, 1, cluster.Disk{Path: vm1})
		require.NoError(t, h.LVM.LockStop("vg_san"))
		prepare(h)
		h.Scope.Set(func(vg string) bool { return vg != "foreign" })
		h.StartDaemon()
		h.Daemon().StartLockspaces()
		test(h)
	})
}

// noLink is what lvmlockd says at boot, before udev has made the link of the lease volume.
func noLink() san.Fault {
	return san.Fault{
		Kind: san.FaultExit, Tool: "vgchange", Match: "--lockstart", Stderr: "  VG vg_san start failed: invalid parameters for sanlock\n",
	}
}

// A guest that starts with its host waits for the lockspace, which the daemon tries to start until
// it is.
func TestBoot(t *testing.T) {
	suite.Ordinary(t)
	booting(t, time.Minute, noLink(), 3, func(h *cluster.Host) {
		began := time.Now()
		require.NoError(t, h.Virt.Start(ctx, vm1))
		assert.Equal(t, "ex", h.Mode(vm1))
		assert.Less(t, time.Since(began), 30*time.Second)
	})
}

// After a power cut sanlock lets a host that has no name of its own (our_host_name) in only when its old
// lease has expired: 162 s with sanlock 3.8.5. vgchange waits for that until its deadline, again and again.
func TestBootAfterAPowerCut(t *testing.T) {
	suite.Ordinary(t)
	slow := san.Fault{Kind: san.FaultHang, Tool: "vgchange", Match: "--lockstart"}
	booting(t, 0, slow, 7, func(h *cluster.Host) { // 20 s each, and 5 s between them
		began := time.Now()
		require.NoError(t, h.Virt.Start(ctx, vm1))
		assert.Equal(t, "ex", h.Mode(vm1))
		assert.Greater(t, time.Since(began), 162*time.Second)
	})
}

// LVM 2.03.34 and later start a VG's persistent reservations only with --lockopt auto.
func TestBootWithPersistentReservations(t *testing.T) {
	suite.Ordinary(t)
	refusal := san.Fault{
		Kind: san.FaultExit, Tool: "vgchange", Match: "--lockstart vg_san",
		Stderr: "  VG vg_san PR should be started before locking (vgchange --persist start)\n",
	}
	booting(t, time.Minute, refusal, 1000, func(h *cluster.Host) {
		require.NoError(t, h.Virt.Start(ctx, vm1))
		assert.Equal(t, "ex", h.Mode(vm1))
	})
}

// It does not wait for ever, and is told what to do.
func TestBootWithoutLockspace(t *testing.T) {
	suite.Ordinary(t)
	booting(t, time.Minute, noLink(), 1000, func(h *cluster.Host) {
		began := time.Now()
		err := h.Virt.Start(ctx, vm1)
		require.ErrorContains(t, err, "run 'vgchange --lockstart vg_san'")
		assert.InDelta(t, bootWait.Seconds(), time.Since(began).Seconds(), 5)
		assert.Equal(t, "un", h.Mode(vm1))
	})
}

// A daemon that is first started long after the boot leaves a stopped lockspace alone.
func TestLongAfterBoot(t *testing.T) {
	suite.Ordinary(t)
	booting(t, 11*time.Minute, noLink(), 0, func(h *cluster.Host) {
		began := time.Now()
		require.ErrorContains(t, h.Virt.Start(ctx, vm1), "run 'vgchange --lockstart vg_san'")
		assert.Less(t, time.Since(began), 5*time.Second)
		time.Sleep(time.Minute)
		assert.NotContains(t, lockspaces(t, h), "LS sanlock lvm_vg_san")
	})
}

// A volume group that is seen late, because its storage is: iSCSI logs in, a path comes up. Its
// lockspace is started all the same, but not again when somebody stops it.
func TestBootWithLateStorage(t *testing.T) {
	suite.Ordinary(t)
	bootingWith(t, time.Minute, storageAfter(40*time.Second), func(h *cluster.Host) {
		time.Sleep(2 * time.Minute)
		require.Contains(t, lockspaces(t, h), "LS sanlock lvm_vg_san")
		require.NoError(t, h.LVM.LockStop("vg_san"))
		time.Sleep(10 * time.Minute)
		assert.NotContains(t, lockspaces(t, h), "LS sanlock lvm_vg_san")
	})
}

// A guest that starts with its host waits for such a group, too: it would be let pass as one without a
// volume of ours, libvirt would find no disk, and not try again.
func TestBootOfAGuestWithLateStorage(t *testing.T) {
	suite.Ordinary(t)
	bootingWith(t, time.Minute, storageAfter(40*time.Second), func(h *cluster.Host) {
		require.NoError(t, h.Virt.Start(ctx, vm1))
		assert.Equal(t, "ex", h.Mode(vm1))
	})
}

// What only looks like a volume is not waited for once its device is there, nor is a group that is none of ours.
func TestBootOfAGuestWithAnotherDevice(t *testing.T) {
	suite.Ordinary(t)
	for name, ours := range map[string]bool{"crypt-disk": true, "foreign-disk": false} {
		t.Run(name, func(t *testing.T) {
			booting(t, time.Minute, san.Fault{}, 0, func(h *cluster.Host) {
				go func() {
					time.Sleep(12 * time.Second)
					assert.NoError(t, os.MkdirAll(filepath.Join(h.Dir, "dev/mapper"), 0o755))
					// A fifo stands for the device, and needs no root.
					assert.NoError(t, unix.Mkfifo(filepath.Join(h.Dir, "dev/mapper", name), 0o600))
				}()
				began := time.Now()
				v := h.Engine().Hook(ctx, hookCall(h, "prepare", cluster.Disk{Path: "/dev/mapper/" + name}))
				assert.True(t, v.Allow, v.Message)
				assert.Equal(t, ours, time.Since(began) > 12*time.Second)
				assert.Less(t, time.Since(began), 20*time.Second)
				time.Sleep(time.Minute)
			})
		})
	}
}

// The array returns an hour after the host. Neither that nor an administrator's stop is forgotten when the daemon restarts.
func TestStorageAfterTheBootWindow(t *testing.T) {
	suite.Ordinary(t)
	bootingWith(t, time.Minute, func(h *cluster.Host) { h.SeeVG("vg_san", false) }, func(h *cluster.Host) {
		restart := func() {
			h.StopDaemon()
			h.StartDaemon()
			h.Daemon().StartLockspaces()
			time.Sleep(time.Minute)
		}
		time.Sleep(time.Hour)
		require.NotContains(t, lockspaces(t, h), "LS sanlock lvm_vg_san")
		restart()
		h.SeeVG("vg_san", true)
		time.Sleep(time.Minute)
		require.Contains(t, lockspaces(t, h), "LS sanlock lvm_vg_san")
		require.NoError(t, h.LVM.LockStop("vg_san"))
		restart()
		assert.NotContains(t, lockspaces(t, h), "LS sanlock lvm_vg_san")
	})
}
