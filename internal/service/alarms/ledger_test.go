package alarms

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// observeFor lets the hosts that are on observe themselves, as their daemons do without a target.
func (w *world) observeFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(LedgerPause) {
		for _, name := range []string{"a", "b", "c"} {
			if s := w.hosts[name].Service; s != nil {
				s.Observed(w.t.Context())
			}
		}
	}
}

func (w *world) logged() (all []string) {
	for _, e := range slices.Backward(w.history.entries) {
		all = append(all, e.Type+" "+e.Object)
	}
	return all
}

func TestLedger(t *testing.T) {
	const begun, ended = "alarm.raised space/vg", "alarm.cleared space/vg"
	simulate(t, "hosts share the entries of an alarm, and it can return", func(t *testing.T, w *world) {
		for range 2 {
			w.raise("a", "space/vg")
			w.observeFor(2 * time.Minute)
			w.raise("b", "space/vg")
			w.observeFor(2 * time.Minute)
			w.raise("a")
			w.raise("b")
			w.observeFor(2 * time.Minute)
		}
		assert.Equal(t, []string{begun, ended, begun, ended}, w.logged())
		assert.EqualValues(t, 240, w.history.entries[0].DownSeconds)
	})
	simulate(t, "a restart neither ends an alarm nor begins it", func(t *testing.T, w *world) {
		since := time.Now()
		w.raise("b", "space/vg")
		w.observeFor(time.Hour)
		w.off("b")
		w.start("b")
		w.observeFor(time.Hour)
		assert.Equal(t, []string{begun}, w.logged())

		alarms := w.hosts["a"].Alarms(t.Context())
		require.Len(t, alarms, 1)
		assert.WithinDuration(t, since, alarms[0].Since, 0)
	})
	simulate(t, "the alarm about a host dates from its failure", func(t *testing.T, w *world) {
		w.observeFor(time.Minute)
		w.hosts["a"].Alarms(t.Context())
		w.off("c")
		failure := w.history.Record(api.LogEntry{ID: "1", Type: api.LogHostFailed, Object: "c"})
		time.Sleep(time.Hour)
		alarms := w.hosts["a"].Alarms(t.Context())
		require.Len(t, alarms, 1)
		assert.WithinDuration(t, failure.Time, alarms[0].Since, 0)
	})
}
