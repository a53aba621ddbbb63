package wait

import (
	"context"
	"math/rand/v2"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
)

// The rule by which a command waits for others.
const (
	// Patience is how long it waits for one other command.
	Patience = 30 * time.Second
	// TotalPatience is how long it waits for several that follow each other.
	TotalPatience = 5 * time.Minute
)

// Briefly repeats try while that names an obstacle, and returns its last error. A new obstacle shows that the commands ahead make
// progress. what names the object for the user.
func Briefly(ctx context.Context, what string, try func() (obstacle string, err error)) error {
	obstacle, err := try()
	if obstacle == "" {
		return err
	}

	defer api.WaitingFor(ctx, what)()
	began := time.Now()
	obstacleSince := began
	for obstacle != "" && time.Since(obstacleSince) < Patience && time.Since(began) < TotalPatience {
		if !Sleep(ctx, time.Second/4+rand.N(time.Second)) { //nolint:gosec // jitter, so that contenders drift apart
			return ctx.Err()
		}
		view.Refresh(ctx)

		previous := obstacle
		obstacle, err = try()
		if obstacle != previous {
			obstacleSince = time.Now()
		}
	}
	return err
}
