package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/recovery"
	"virtlvm/test/cluster/suite"
)

// cutAtPivot cuts the power when libvirt has switched the definition, and calls meanwhile with the result of kvm-b's recovery.
func (m fileMove) cutAtPivot(meanwhile func(recovered error)) command.Verdict {
	w := m.submit()
	m.kill.arm(0, "pivot", true)
	w.restart = func() {
		m.a.PowerCut()
		m.c.Advance(10 * time.Minute)
		_, err := recovery.Guest(ctx, m.deps(m.b.Daemon(), &killer{}), UUID(1))
		meanwhile(err)
		m.a.Boot()
		w.c.Rebooted = true
	}
	return w.end()
}

func TestReturningHostDoesNotCompleteAnUndoneMoveToAFile(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.completes(api.KindGuestRegister, vm1Args)
	r.sync()
	m := newFileMove(r, "volume to file, running")
	v := m.cutAtPivot(func(recovered error) {
		require.NoError(t, recovered)
		r.startOn(r.b)
	})
	assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
	assert.NotContains(t, r.tags("vg_san/vm1"), "virtlvm.superseded")
	assert.Equal(t, "vg_san/vm1", r.declared(r.a)[0][0])
}

func TestUnregisteredGuestWaitsForTheHostThatMovedItToAFile(t *testing.T) {
	suite.Ordinary(t)
	m := newFileMove(newRig(t), "volume to file, running")
	v := m.cutAtPivot(func(recovered error) {
		require.ErrorContains(t, recovered, "wait for that host")
		require.ErrorContains(t, m.b.Virt.Start(ctx, "vm1"), "superseded")
	})
	assert.Equal(t, command.Done, v.Outcome, v.Reason)
}

func TestReturningHostDoesNotCompleteARestoreAfterALaterRun(t *testing.T) {
	suite.Ordinary(t)
	for name, registered := range map[string]bool{"registered": true, "unregistered": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			series, args := r.backupSeries()
			series.Add(t, 1)
			if registered {
				r.completes(api.KindGuestRegister, vm1Args)
				r.sync()
			}
			w := r.mustAsk(r.a, api.KindBackupRestore, args)
			r.kill.arm(0, "define", true)
			w.restart = func() {
				r.a.PowerCut()
				r.c.Advance(10 * time.Minute)
				require.NoError(t, r.b.Virt.Start(ctx, "vm1"))
				require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
				r.a.Boot()
				w.c.Rebooted = true
			}
			v := w.end()
			assert.Equal(t, command.NotDone, v.Outcome, v.Reason)
			assert.NotContains(t, r.tags("vg_san/vm1"), "virtlvm.superseded")
			assert.Equal(t, "vg_san/vm1", r.declared(r.b)[0][0])
		})
	}
}
