package move

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// libvirtd is restarted on either host in the middle of a migration: libvirt gives that up,
// and where the guest is decides.
func TestGuestMigrateAndLibvirtRestarts(t *testing.T) {
	suite.Ordinary(t)
	for _, at := range []fakevirt.Step{fakevirt.StepMigrateHook, fakevirt.StepLaunched, fakevirt.StepPerforming} {
		for _, host := range []string{"kvm-a", "kvm-b"} {
			t.Run(string(at)+" "+host, func(t *testing.T) {
				t.Parallel()
				r := rig.New(t)
				r.StartVM1()
				restarted := false
				r.Step = func(s fakevirt.Step) error {
					if s != at {
						return nil
					}
					restarted = true
					return r.Cluster.Hosts[host].RestartLibvirtd(ctx)
				}
				v := r.MustAsk(r.A, api.KindGuestMigrate, rig.MigrateArgs).End()
				r.Jobs["kvm-a"].Wait()
				require.True(t, restarted)
				if v.Outcome == command.Done {
					r.RunsOn(r.B)
				} else {
					r.RunsOn(r.A)
				}
			})
		}
	}
}

// A block copy goes on while libvirtd is restarted: it is QEMU's.
func TestVolumeMoveAndLibvirtRestarts(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	w := r.MustAsk(r.A, api.KindVolumeMove, rig.MoveArgs)
	restarts := 0
	w.Tick = func(s command.Status) {
		if s.State != command.Running {
			return
		}
		if restarts++; restarts <= 2 {
			require.NoError(t, r.A.RestartLibvirtd(ctx))
			return
		}
		r.CatchUp(s)
	}
	assert.Equal(t, command.Done, w.End().Outcome)
	assert.Equal(t, 1, r.Copies)
	checkMoved(r)
}
