package cluster

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// migrateWriting migrates vm1, and writes its NVRAM on the destination at the given steps.
func (r *rig) migrateWriting(from, to *Host, o fakevirt.MigrateOptions, writes map[fakevirt.Step]string) {
	r.t.Helper()
	o.Step = func(step fakevirt.Step) error {
		if vars, ok := writes[step]; ok {
			r.putFile(to, vm1Vars, vars)
		}
		return nil
	}
	require.NoError(r.t, fakevirt.Migrate(ctx, from.Virt, to.Virt, "vm1", o))
}

// allHaveVars asserts that each host has this NVRAM of vm1, and has set no other aside.
func (r *rig) allHaveVars(want string) {
	r.t.Helper()
	r.until("the run is closed", func() bool { return !r.registration(r.a).Run.Open })
	r.sync()
	for _, h := range r.c.Hosts {
		assert.Equal(r.t, want, hostFile(h, vm1Vars), h.Name)
		kept, _ := filepath.Glob(h.dir + vm1Vars + ".*")
		assert.Empty(r.t, kept, h.Name)
	}
}

// In these tests, the guest stops before the destination's registry has seen it running.
func TestStateOfAGuestThatStopsOnArrival(t *testing.T) {
	suite.Ordinary(t)
	resumed := map[fakevirt.Step]string{fakevirt.StepSwitched: "destination"}
	for name, run := range map[string]func(r *rig, c *Host){
		"at once": func(r *rig, _ *Host) {
			r.migrateWriting(r.a, r.b, fakevirt.MigrateOptions{}, resumed)
			require.NoError(r.t, r.b.Virt.Destroy(ctx, "vm1"))
		},
		"before the source has ended": func(r *rig, _ *Host) {
			require.NoError(r.t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
				if step == fakevirt.StepConfirming {
					r.putFile(r.b, vm1Vars, "destination")
					assert.NoError(r.t, r.b.Virt.Destroy(ctx, "vm1"))
				}
				return nil
			}}))
		},
		"without a daemon": func(r *rig, _ *Host) {
			r.migrateWriting(r.a, r.b, fakevirt.MigrateOptions{}, resumed)
			r.b.StopDaemon()
			require.NoError(r.t, r.b.Virt.Destroy(ctx, "vm1"))
			r.b.StartDaemon()
		},
		"paused until the run is taken over": func(r *rig, c *Host) {
			r.migrateWriting(r.a, r.b, fakevirt.MigrateOptions{Suspend: true}, nil)
			r.until("kvm-b has taken over", func() bool { return r.registration(c).Run.Host.Name == "kvm-b" })
			r.putFile(r.b, vm1Vars, "destination")
			require.NoError(r.t, r.b.Virt.Destroy(ctx, "vm1"))
		},
		"after a second migration": func(r *rig, c *Host) {
			r.migrateWriting(r.a, r.b, fakevirt.MigrateOptions{}, map[fakevirt.Step]string{fakevirt.StepSwitched: "on the way"})
			r.migrateWriting(r.b, c, fakevirt.MigrateOptions{}, resumed)
			require.NoError(r.t, c.Virt.Destroy(ctx, "vm1"))
		},
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " restart=", restart), func(t *testing.T) {
				t.Parallel()
				r, c := uefiRig(t)
				r.startOn(r.a)
				r.putFile(r.a, vm1Vars, "source")
				run(r, c)
				if restart {
					r.startOn(r.a)
					assert.Equal(t, "destination", hostFile(r.a, vm1Vars))
					require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
				}
				r.allHaveVars("destination")

				r.putFile(r.a, vm1Vars, "edited")
				r.sync()
				r.allHaveVars("edited")
			})
		}
	}
}

// QEMU writes the NVRAM only when it resumes the guest. Until then, the file is libvirt's copy of the template.
func TestStateOfAGuestThatWasNeverResumed(t *testing.T) {
	suite.Ordinary(t)
	r, _ := uefiRig(t)
	r.startOn(r.a)
	r.putFile(r.a, vm1Vars, "source")
	r.migrateWriting(r.a, r.b, fakevirt.MigrateOptions{Suspend: true}, map[fakevirt.Step]string{fakevirt.StepLaunched: "template"})
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
	r.allHaveVars("source")
}

// libvirt before 10.5 does not tell the release hook that the guest was migrated.
func TestStateLeftBehindWithoutAReason(t *testing.T) {
	suite.Ordinary(t)
	r, _ := uefiRig(t)
	r.a.hidesReasons.Store(true)
	r.startOn(r.a)
	r.putFile(r.a, vm1Vars, "source")
	r.migrateWriting(r.a, r.b, fakevirt.MigrateOptions{}, map[fakevirt.Step]string{fakevirt.StepSwitched: "destination"})
	require.Eventually(t, func() bool {
		r.b.Engine().Kick()
		r.c.Advance(time.Second)
		r.b.Daemon().Node.Registry.Sync(ctx)
		return r.registration(r.b).Run.Host.Name == "kvm-b"
	}, patience, time.Millisecond)
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
	r.allHaveVars("destination")
}

func TestStateOfAFailedMigrationIsNotStored(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	r.startOn(r.a)
	require.Error(t, fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
		if step != fakevirt.StepPerformed {
			return nil
		}
		r.putFile(r.b, vm1TPM, "received")
		return fakevirt.ErrAborted
	}}))
	r.putFile(r.a, vm1TPM, "continued")
	require.NoError(t, r.a.Virt.Destroy(ctx, "vm1"))
	r.startOn(c)
	assert.Equal(t, "continued", hostFile(c, vm1TPM))
}
