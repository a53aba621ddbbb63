package commands

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// Each kind under the real framework: the daemon is killed while the backend works, and
// the next one adopts it.
func TestKindsAreAdopted(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range rig.LongKinds() {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			open, there := tt.Before(r)
			open = sync.OnceFunc(open)
			t.Cleanup(open) // before the rig's own
			m := r.Manage()
			c := m.Ask(t, tt.Kind, tt.Args)
			m.Until(t, c.ID, model.StateBackend)
			require.Eventually(t, func() bool {
				c, err := m.View(ctx, c.ID, false)
				return err == nil && c.Progress != nil && c.Progress.Phase != "" && there()
			}, time.Minute, 5*time.Millisecond, "no progress")
			m.End()
			r.A.StopDaemon()
			r.A.StartDaemon()
			m = r.Manage()
			defer func() { m.End() }()
			m.Until(t, c.ID, model.StateBackend)
			open()
			c = m.Until(t, c.ID, model.StateCompleted)
			states := []string{}
			for _, h := range c.History {
				if h.From != h.To {
					states = append(states, h.To)
				}
			}
			assert.Equal(t, []string{"PROCESSING_IN_BACKEND", "DANGLED_IN_BACKEND", "PROCESSING_IN_BACKEND", "COMPLETED"}, states)
			assert.Empty(t, c.Error)
			tt.After(r)
		})
	}
}
