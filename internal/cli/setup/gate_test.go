package setup_test

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/cli/setup/setuptest"
	"virtlvm/internal/libvirt/lockdriver"
)

func (f *fixture) turnGate(on bool) error {
	plan, err := f.PlanGate(f.t.Context(), on)
	if err != nil {
		return err
	}
	return f.Apply(f.t.Context(), plan)
}

func (f *fixture) gated() bool { return f.LockDriver().Gate && f.LockDriver().Announces() }

func (f *fixture) runGuest(job string) {
	f.Write("/run/libvirt/qemu/vm1.xml", `<domstatus state='running' reason='booted' pid='0'><job type='none' async='`+job+`'/>
		<domain type='kvm' id='1'><name>vm1</name><uuid>0b3f1c52-7a0e-4c59-9d1b-5f2a6c8e4d70</uuid></domain></domstatus>`)
}

func (f *fixture) useDriver(name string) {
	f.Write(lockdriver.QEMUConf, "lock_manager = '"+name+"'\n")
	f.RestartLibvirt()
}

func TestGateOffStaysOff(t *testing.T) {
	t.Parallel()
	f := creating(t)
	f.runGuest("none")
	stock := f.Files()[lockdriver.QEMUConf]
	f.complete()
	require.True(t, f.gated())

	require.NoError(t, f.turnGate(false))
	assert.Contains(t, strings.Join(f.complete().Warnings, " "), "it was turned off")
	assert.Equal(t, stock, f.Files()[lockdriver.QEMUConf])
	assert.Equal(t, lockdriver.State{Daemon: "libvirtd"}, f.LockDriver())

	require.NoError(t, f.turnGate(true))
	assert.True(t, f.gated())
	assert.NotContains(t, strings.Join(f.complete().Warnings, " "), "gate")
}

func TestGateReplacesAnotherDriverOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"lockd", "sanlock"} {
		f := creating(t)
		f.Write(lockdriver.LockdConf, "file_lockspace_dir = \"/mnt/locks\"\n")
		f.useDriver(driver)
		before := f.LockDriver()
		assert.Contains(t, strings.Join(f.complete().Warnings, " "), "libvirt already uses")
		require.NoError(t, f.turnGate(false))
		assert.Equal(t, before, f.LockDriver())

		require.NoError(t, f.turnGate(true))
		assert.True(t, f.gated())
	}
}

func TestGateObstacles(t *testing.T) {
	t.Parallel()
	for want, spoil := range map[string]func(*fixture){
		"apt install libvirt-daemon-plugin-lockd": func(f *fixture) { require.NoError(t, os.Remove(f.Root+setuptest.Driver)) },
		"systemctl unmask virtlockd":              func(f *fixture) { f.Units["virtlockd"] = "masked" },
		"job 'migration out' of guest vm1":        func(f *fixture) { f.runGuest("migration out") },
		"guest db has a <lease> device": func(f *fixture) {
			f.useDriver("sanlock")
			f.Write("/etc/libvirt/qemu/db.xml", "<lease></lease>")
		},
		"uses virtlockd, which cannot be replaced while guest vm1 runs": func(f *fixture) {
			f.useDriver("lockd")
			f.runGuest("none")
		},
		"uses its sanlock driver": func(f *fixture) {
			f.useDriver("sanlock")
			f.runGuest("none")
			f.Write(lockdriver.QEMUConf, "") // without a restart
		},
		"virtlockd holds locks": func(f *fixture) {
			f.Units["virtlockd"] = "active"
			f.Write("/proc/locks", "1: POSIX ADVISORY WRITE 7 00:19:2 0 0\n2: POSIX ADVISORY WRITE 7 00:05:433 0 0\n")
		},
	} {
		t.Run(want, func(t *testing.T) {
			f := creating(t)
			earlier, err := f.PlanGate(t.Context(), true)
			require.NoError(t, err)
			spoil(f)
			before := f.Files()
			require.ErrorContains(t, f.turnGate(true), want)
			require.ErrorContains(t, f.Apply(t.Context(), earlier), want)
			assert.Equal(t, before, f.Files())
			assert.Empty(t, f.Changes)
			assert.Contains(t, strings.Join(f.complete().Warnings, " "), "The gate is not enabled")
		})
	}
}

func TestGateFailureLeavesLibvirtAsItWas(t *testing.T) {
	t.Parallel()
	for want, spoil := range map[string]func(*fixture){
		"no namespace":    func(f *fixture) { f.fail(1, "restart virtlockd", "no namespace") },
		"job failed":      func(f *fixture) { f.fail(1, "restart libvirtd", "job failed") },
		"another program": func(f *fixture) { f.ProbeGate = func(context.Context) (bool, error) { return false, nil } },
		"connection reset": func(f *fixture) {
			f.Intercept = func(command string) string {
				if strings.Contains(command, "virsh") && f.LockDriver().Loaded != "" {
					return "connection reset"
				}
				return ""
			}
		},
	} {
		f := creating(t)
		before := f.LockDriver()
		spoil(f)
		require.ErrorContains(t, f.turnGate(true), want)
		assert.Equal(t, before, f.LockDriver(), want)
	}
}

func TestLockListedTwiceCountsOnce(t *testing.T) {
	f := creating(t)
	f.Units["virtlockd"] = "active"
	f.Write("/proc/locks", "1: POSIX ADVISORY WRITE 7 00:19:2 0 0\n2: POSIX ADVISORY WRITE 7 00:19:2 0 0\n")

	_, err := f.PlanGate(t.Context(), true)
	require.NoError(t, err, "that is the lock of its PID file")
}

func TestPackageEnablesTheGateOnce(t *testing.T) {
	t.Parallel()
	f := creating(t)
	f.runGuest("none")
	require.NoError(t, f.EnableGateByDefault(t.Context()))
	require.True(t, f.gated())

	f.Changes = nil
	f.runGuest("migration out")
	f.Write(lockdriver.QEMUConf+".dpkg-new", "")
	require.NoError(t, f.EnableGateByDefault(t.Context()))
	assert.Empty(t, f.Changes)
}

func TestPackageLeavesTheGateOff(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		prepare func(*fixture)
		refusal string
	}{
		"turned off":      {prepare: func(f *fixture) { f.Write("/etc/virtlvm/no-gate", "") }},
		"virtlockd":       {prepare: func(f *fixture) { f.useDriver("lockd") }},
		"sanlock":         {prepare: func(f *fixture) { f.useDriver("sanlock") }},
		"own lockspace":   {prepare: func(f *fixture) { f.Write(lockdriver.LockdConf, "file_lockspace_dir = \"/mnt/locks\"\n") }},
		"no libvirt":      {prepare: func(f *fixture) { require.NoError(t, os.Remove(f.Root+lockdriver.QEMUConf)) }},
		"guest leaving":   {func(f *fixture) { f.runGuest("migration out") }, "would interrupt the job"},
		"guest arriving":  {func(f *fixture) { f.runGuest("migration in") }, "would interrupt the job"},
		"libvirt upgrade": {func(f *fixture) { f.Write(lockdriver.QEMUConf+".dpkg-new", "") }, "not configured yet"},
	} {
		t.Run(name, func(t *testing.T) {
			f := creating(t)
			tt.prepare(f)
			before := f.Files()

			err := f.EnableGateByDefault(t.Context())
			if tt.refusal == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, tt.refusal)
			}
			assert.Equal(t, before, f.Files())
			assert.Empty(t, f.Changes)
		})
	}
}
