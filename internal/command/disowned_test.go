package command

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func TestOnlyALiveExecutorWithoutAPlanDisownsACommand(t *testing.T) {
	for name, tc := range map[string]struct {
		fault    func(*sim)
		disowned bool
	}{
		"journal lost":     {func(s *sim) { s.hosts["b"].loseJournal() }, true},
		"daemon restarted": {func(s *sim) { s.hosts["b"].restart() }, false},
		"host dead":        {func(s *sim) { s.die("b") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *sim) {
				s.w.once = true
				c, _ := remote(s, nil)
				s.w.set(func(w *world) { w.shy = 1 << 30 })
				s.w.vanish("")
				tc.fault(s)

				c = s.hosts["a"].until(c.ID, 2*time.Hour, model.StateReconciled)
				assert.Equal(t, "nothing was copied", c.Error, "the verdict of Investigate")
				s.w.set(func(w *world) { assert.Equal(t, tc.disowned, w.disowned) })
			}, "a", "b")
		})
	}
}

func TestOnlyAnOlderJournalProvesThatACommandNeverArrived(t *testing.T) {
	for journalAge, want := range map[time.Duration]model.CommandState{
		time.Hour:        model.StateFailed,
		30 * time.Second: model.StateInterrupted,
	} {
		simulate(t, func(s *sim) {
			s.w.once = true
			time.Sleep(journalAge)
			b := s.hosts["b"]
			request := copyOf("v1", "b")
			report, err := b.m().PeerAsk(ctx, "a", api.PeerCommand{Sequence: 1, Kind: request.Kind, Args: request.Args, Age: 1})
			require.NoError(t, err)

			b.until(report.ID, time.Minute, want)
			s.w.set(func(w *world) { assert.Empty(t, w.starts) })
		}, "a", "b")
	}
}
