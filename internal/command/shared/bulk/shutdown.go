package bulk

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/schedule"
)

// This file has the rules for the drain of a host that is shutting down. The guests that remain at the deadline stop with the host,
// so such a drain tries harder than any other batch.

// shutdownRetryPause separates the third and each later attempt at a move from the failure before it.
const shutdownRetryPause = 15 * time.Second

// atShutdown reports whether the plan drains a host that is shutting down.
func (p Plan) atShutdown() bool { return p.Boot != "" }

// shutdownIsOver reports whether the host has booted again, or the time for the drain has passed.
func (k Batch) shutdownIsOver(c command.Command, p Plan) bool {
	return p.Boot != k.BootID || k.Now().Sub(c.Created) > p.Deadline
}

// giveUp cancels a drain whose shutdown is over.
func (k Batch) giveUp(ctx context.Context, c command.Command) error {
	_, err := k.Commands().Cancel(ctx, c.ID, api.CancelRequest{}, "migration.shutdown_deadline has passed")
	return err
}

// retriesAtShutdown returns the attempts to submit when no first attempt is left. Second attempts run in parallel.
//
// After those, failed moves are repeated for as long as another migration runs: 'host leave' repeats the drain only after its end,
// which a hung guest can prevent until the deadline. The drain does not wait for such an attempt to become due.
func retriesAtShutdown(p Plan, report schedule.Report, now time.Time) []schedule.Attempt {
	if second := report.In(schedule.Ready); len(second) > 0 {
		return report.Fit(second, p.Parallel)
	}
	if len(report.In(schedule.Running)) == 0 {
		return nil
	}

	var further []schedule.Attempt
	for _, attempt := range report {
		if attempt.Repeatable() && now.Sub(attempt.Child.Finished) > shutdownRetryPause {
			further = append(further, attempt.Next())
		}
	}
	return report.Fit(further, p.Parallel)
}

// checkStaysUp refuses a destination that is shutting down too. One that does not answer is left to the migration.
func checkStaysUp(ctx context.Context, peers api.Caller, destination string) error {
	load, err := placement.CallLoad.Do(ctx, peers, destination, api.None{})
	if err == nil && load.Drained {
		return fmt.Errorf("its destination %s is shutting down too", destination)
	}
	return nil
}
