package guest

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// migrateWriting migrates vm1, and writes its NVRAM on the destination at the given steps.
func migrateWriting(r *rig.Rig, from, to *cluster.Host, o fakevirt.MigrateOptions, writes map[fakevirt.Step]string) {
	r.T.Helper()
	o.Step = func(step fakevirt.Step) error {
		if vars, ok := writes[step]; ok {
			r.PutFile(to, vm1Vars, vars)
		}
		return nil
	}
	require.NoError(r.T, fakevirt.Migrate(ctx, from.Virt, to.Virt, "vm1", o))
}

// allHaveVars asserts that each host has this NVRAM of vm1, and has set no other aside.
func allHaveVars(r *rig.Rig, want string) {
	r.T.Helper()
	r.Until("the run is closed", func() bool { return !r.Registration(r.A).Run.Open })
	r.Sync()
	for _, h := range r.Cluster.Hosts {
		assert.Equal(r.T, want, cluster.HostFile(h, vm1Vars), h.Name)
		kept, _ := filepath.Glob(h.Dir + vm1Vars + ".*")
		assert.Empty(r.T, kept, h.Name)
	}
}

// In these tests, the guest stops before the destination's registry has seen it running.
func TestStateOfAGuestThatStopsOnArrival(t *testing.T) {
	suite.Ordinary(t)
	resumed := map[fakevirt.Step]string{fakevirt.StepSwitched: "destination"}
	for name, run := range map[string]func(r *rig.Rig, c *cluster.Host){
		"at once": func(r *rig.Rig, _ *cluster.Host) {
			migrateWriting(r, r.A, r.B, fakevirt.MigrateOptions{}, resumed)
			require.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
		},
		"before the source has ended": func(r *rig.Rig, _ *cluster.Host) {
			require.NoError(r.T, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
				if step == fakevirt.StepConfirming {
					r.PutFile(r.B, vm1Vars, "destination")
					assert.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
				}
				return nil
			}}))
		},
		"without a daemon": func(r *rig.Rig, _ *cluster.Host) {
			migrateWriting(r, r.A, r.B, fakevirt.MigrateOptions{}, resumed)
			r.B.StopDaemon()
			require.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
			r.B.StartDaemon()
		},
		"paused until the run is taken over": func(r *rig.Rig, c *cluster.Host) {
			migrateWriting(r, r.A, r.B, fakevirt.MigrateOptions{Suspend: true}, nil)
			r.Until("kvm-b has taken over", func() bool { return r.Registration(c).Run.Host.Name == "kvm-b" })
			r.PutFile(r.B, vm1Vars, "destination")
			require.NoError(r.T, r.B.Virt.Destroy(ctx, "vm1"))
		},
		"after a second migration": func(r *rig.Rig, c *cluster.Host) {
			migrateWriting(r, r.A, r.B, fakevirt.MigrateOptions{}, map[fakevirt.Step]string{fakevirt.StepSwitched: "on the way"})
			migrateWriting(r, r.B, c, fakevirt.MigrateOptions{}, resumed)
			require.NoError(r.T, c.Virt.Destroy(ctx, "vm1"))
		},
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " restart=", restart), func(t *testing.T) {
				t.Parallel()
				r, c := uefiRig(t)
				r.StartOn(r.A)
				r.PutFile(r.A, vm1Vars, "source")
				run(r, c)
				if restart {
					r.StartOn(r.A)
					assert.Equal(t, "destination", cluster.HostFile(r.A, vm1Vars))
					require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
				}
				allHaveVars(r, "destination")

				r.PutFile(r.A, vm1Vars, "edited")
				r.Sync()
				allHaveVars(r, "edited")
			})
		}
	}
}

// QEMU writes the NVRAM only when it resumes the guest. Until then, the file is libvirt's copy of the template.
func TestStateOfAGuestThatWasNeverResumed(t *testing.T) {
	suite.Ordinary(t)
	r, _ := uefiRig(t)
	r.StartOn(r.A)
	r.PutFile(r.A, vm1Vars, "source")
	migrateWriting(r, r.A, r.B, fakevirt.MigrateOptions{Suspend: true}, map[fakevirt.Step]string{fakevirt.StepLaunched: "template"})
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	allHaveVars(r, "source")
}

// libvirt before 10.5 does not tell the release hook that the guest was migrated.
func TestStateLeftBehindWithoutAReason(t *testing.T) {
	suite.Ordinary(t)
	r, _ := uefiRig(t)
	r.A.HidesReasons.Store(true)
	r.StartOn(r.A)
	r.PutFile(r.A, vm1Vars, "source")
	migrateWriting(r, r.A, r.B, fakevirt.MigrateOptions{}, map[fakevirt.Step]string{fakevirt.StepSwitched: "destination"})
	require.Eventually(t, func() bool {
		r.B.Engine().Kick()
		r.Cluster.Advance(time.Second)
		r.B.Daemon().Node.Registry.Sync(ctx)
		return r.Registration(r.B).Run.Host.Name == "kvm-b"
	}, cluster.Patience, time.Millisecond)
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	allHaveVars(r, "destination")
}

func TestStateOfAFailedMigrationIsNotStored(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	r.StartOn(r.A)
	require.Error(t, fakevirt.Migrate(ctx, r.A.Virt, r.B.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
		if step != fakevirt.StepPerformed {
			return nil
		}
		r.PutFile(r.B, rig.VM1TPM, "received")
		return fakevirt.ErrAborted
	}}))
	r.PutFile(r.A, rig.VM1TPM, "continued")
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	r.StartOn(c)
	assert.Equal(t, "continued", cluster.HostFile(c, rig.VM1TPM))
}
