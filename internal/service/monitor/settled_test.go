package monitor

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
)

func TestCommandHoldsBackOnlyANewAlarmOfItsGuest(t *testing.T) {
	now := time.Now()
	deletion := api.Command{Kind: api.KindGuestDelete, Targets: []string{"web"}}
	for name, c := range map[string]struct {
		change func(*api.Command)
		alarms int
	}{
		"in progress":           {func(*api.Command) {}, 0},
		"ended during the pass": {func(c *api.Command) { c.Finished = now.Add(time.Second) }, 0},
		"ended before":          {func(c *api.Command) { c.Finished = now.Add(-time.Second) }, 1},
		"given up":              {func(c *api.Command) { c.State = string(model.StateReconcileSkip) }, 1},
		"on another guest":      {func(c *api.Command) { c.Targets = []string{"db"} }, 1},
		"a backup":              {func(c *api.Command) { c.Kind = api.KindBackupCreate }, 1},
	} {
		command := deletion
		c.change(&command)
		g := Guests{AllCommands: func(context.Context) []api.Command { return []api.Command{command} }}
		g.Now = func() time.Time { return now }
		find := g.settled(func(context.Context) ([]*alarm.Problem, error) {
			return []*alarm.Problem{alarm.CannotStart.Raise(alarm.About{Guest: "web"})}, nil
		})
		for range 2 {
			problems, err := find(t.Context())
			require.NoError(t, err)
			assert.Len(t, problems, c.alarms, name)
			command = deletion
		}
	}
}
