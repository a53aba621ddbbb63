package alarms

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

// report replaces the alarms of the hosts b and c.
func (w *world) report(problems ...*alarm.Problem) {
	w.with(func() {
		for _, name := range []string{"b", "c"} {
			w.hosts[name].alarms = alarm.Render(name, problems...)
		}
	})
}

func backups(t *alarm.Type, guests ...string) *alarm.Problem {
	return t.Raise(alarm.About{Name: "daily", Objects: guests})
}

func TestWorseIsSent(t *testing.T) {
	const raised = "a: raised backup/daily"
	simulate(t, "a new object, also for the second time", func(t *testing.T, w *world) {
		w.set("ops")
		w.report(backups(alarm.BackupFailed, "vm1"))
		w.expect(limit, raised)
		for range 2 {
			w.report(backups(alarm.BackupFailed, "vm1", "vm2"))
			time.Sleep(limit)
			w.with(func() { assert.Contains(t, w.received["ops"][0].Body(), "(newly affected: vm2)") })
			w.expect(time.Hour, raised)
			w.report(backups(alarm.BackupFailed, "vm1"))
			w.expect(limit)
		}
	})
	simulate(t, "an object that replaces another", func(_ *testing.T, w *world) {
		w.set("ops")
		for _, guest := range []string{"vm1", "vm2", "vm1"} {
			w.report(backups(alarm.BackupFailed, guest))
			w.expect(limit, raised)
		}
	})
	simulate(t, "a new cause for a known object", func(_ *testing.T, w *world) {
		w.set("ops")
		w.report(backups(alarm.BackupFailed, "vm1"), backups(alarm.BackupDamaged, "vm2"))
		w.expect(limit, raised)
		w.report(backups(alarm.BackupFailed, "vm1", "vm2"), backups(alarm.BackupDamaged, "vm2"))
		w.expect(limit, raised)
		w.report(backups(alarm.BackupDirectory, "vm1", "vm2"))
		w.expect(limit, raised)
		w.expect(time.Hour)
	})
	simulate(t, "a higher severity, also for the second time", func(_ *testing.T, w *world) {
		w.set("ops")
		vg := alarm.About{VG: "vg"}
		w.report(alarm.SpaceLow.Raise(vg))
		w.expect(limit, "a: raised space/vg")
		for range 2 {
			w.report(alarm.SpaceFull.Raise(vg))
			w.expect(limit, "a: raised space/vg")
			w.report(alarm.SpaceLow.Raise(vg))
			w.expect(time.Hour)
		}
	})
	simulate(t, "an alarm that outlasts its silence", func(t *testing.T, w *world) {
		w.set("ops")
		w.report(backups(alarm.BackupFailed, "vm1", "vm2"))
		w.expect(limit, raised)
		for _, seconds := range []int64{1, 3600} {
			_, err := w.hosts["c"].Silence(t.Context(), api.SilenceRequest{Key: "backup/daily", Seconds: seconds})
			require.NoError(t, err)
			w.report(backups(alarm.BackupFailed, "vm1"))
			w.expect(time.Duration(seconds-1) * time.Second)
			w.expect(limit, raised)
			w.expect(time.Hour)
		}
	})
	simulate(t, "the silence of a former key applies", func(t *testing.T, w *world) {
		w.set("ops")
		_, err := w.hosts["c"].Silence(t.Context(), api.SilenceRequest{Key: "problem/b/host-names", Seconds: 3600})
		require.NoError(t, err)
		w.report(alarm.HostNames.Raise(alarm.About{Name: "hosts"}))
		w.expect(59 * time.Minute)
		w.expect(limit, "a: raised cluster/host-names")
	})
	simulate(t, "guests that fail one after another share a message", func(_ *testing.T, w *world) {
		w.set("ops")
		guests := []string{"vm"}
		w.report(backups(alarm.BackupFailed, guests...))
		w.expect(limit, raised)
		for i := range 20 {
			guests = append(guests, fmt.Sprint("vm", i))
			w.report(backups(alarm.BackupFailed, guests...))
			time.Sleep(10 * time.Second)
		}
		w.expect(time.Hour, raised)
	})
	simulate(t, "a storm of alarms is one message", func(t *testing.T, w *world) {
		w.set("ops")
		var paused []*alarm.Problem
		for i := range 40 {
			paused = append(paused, alarm.Paused.Raise(alarm.About{Guest: fmt.Sprint("vm", i)}))
			w.report(paused...)
			time.Sleep(time.Second)
		}
		time.Sleep(time.Hour)
		assert.Len(t, w.take("ops"), 1)
	})
	simulate(t, "an upgrade repeats nothing, and notices the next object", func(_ *testing.T, w *world) {
		w.set("ops")
		w.raise("b", "backup/daily")
		w.expect(limit, raised)
		w.report(backups(alarm.BackupFailed, "vm1"))
		w.expect(time.Hour)
		w.report(backups(alarm.BackupFailed, "vm1", "vm2"))
		w.expect(limit, raised)
	})
	simulate(t, "a drain postpones the lack of a host for a restart", func(_ *testing.T, w *world) {
		w.set("ops")
		w.with(func() {
			w.hosts["c"].drained = true
			w.hosts["b"].alarms = alarm.Render("b", alarm.NoTakeover.Raise(alarm.About{Objects: []string{"vm1"}}))
		})
		w.expect(14 * time.Minute)
		w.expect(limit, "a: raised takeover/b")
	})
}
