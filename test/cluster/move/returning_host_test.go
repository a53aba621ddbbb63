package move

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/recovery"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// cutAtPivot cuts the power when libvirt has switched the definition, and calls meanwhile with the result of kvm-b's recovery.
func (m fileMove) cutAtPivot(meanwhile func(recovered error)) command.Verdict {
	w := m.submit()
	m.Kill.Arm(0, "pivot", true)
	w.Restart = func() {
		m.A.PowerCut()
		m.Cluster.Advance(10 * time.Minute)
		_, err := recovery.Guest(ctx, m.Deps(m.B.Daemon(), &rig.Killer{}), cluster.UUID(1))
		meanwhile(err)
		m.A.Boot()
		w.Command.Rebooted = true
	}
	return w.End()
}

func TestReturningHostDoesNotCompleteAnUndoneMoveToAFile(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Completes(api.KindGuestRegister, rig.VM1Args)
	r.Sync()
	m := newFileMove(r, "volume to file, running")
	v := m.cutAtPivot(func(recovered error) {
		require.NoError(t, recovered)
		r.StartOn(r.B)
	})
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.NotContains(t, r.Tags("vg_san/vm1"), "virtlvm.superseded")
	assert.Equal(t, "vg_san/vm1", r.Declared(r.A)[0][0])
}

func TestUnregisteredGuestWaitsForTheHostThatMovedItToAFile(t *testing.T) {
	suite.Ordinary(t)
	m := newFileMove(rig.New(t), "volume to file, running")
	v := m.cutAtPivot(func(recovered error) {
		require.ErrorContains(t, recovered, "wait for that host")
		require.ErrorContains(t, m.B.Virt.Start(ctx, "vm1"), "superseded")
	})
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
}

func TestReturningHostDoesNotCompleteARestoreAfterALaterRun(t *testing.T) {
	suite.Ordinary(t)
	for name, registered := range map[string]bool{"registered": true, "unregistered": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := rig.New(t)
			series, args := r.BackupSeries()
			series.Add(t, 1)
			if registered {
				r.Completes(api.KindGuestRegister, rig.VM1Args)
				r.Sync()
			}
			w := r.MustAsk(r.A, api.KindBackupRestore, args)
			r.Kill.Arm(0, "define", true)
			w.Restart = func() {
				r.A.PowerCut()
				r.Cluster.Advance(10 * time.Minute)
				require.NoError(t, r.B.Virt.Start(ctx, "vm1"))
				require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
				r.A.Boot()
				w.Command.Rebooted = true
			}
			v := w.End()
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.NotContains(t, r.Tags("vg_san/vm1"), "virtlvm.superseded")
			assert.Equal(t, "vg_san/vm1", r.Declared(r.B)[0][0])
		})
	}
}
