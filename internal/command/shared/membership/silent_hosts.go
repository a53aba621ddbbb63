package membership

import (
	"context"

	"virtlvm/internal/cluster/silence"
)

// CheckRegistrable makes a guest with these new volumes wait for the silent hosts, unless a record will show them its name.
func (g NewGuest) CheckRegistrable(ctx context.Context, volumes []string, silent map[string]error) error {
	if len(silent) == 0 {
		return nil
	}
	obstacle, err := g.Obstacle(ctx, volumes)
	if err != nil || obstacle == "" {
		return err
	}
	return silence.Wait(silent, silence.NameUnrecorded)
}
