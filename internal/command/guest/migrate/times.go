package migrate

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/jobrun"
)

// callTimes answers an api.GuestQuery with the times of the migration that brought the guest. The
// source may no longer know the guest.
var callTimes = api.PeerCall[api.GuestQuery, api.MoveResult]{Path: "/v1/peer/migration/times"}

// answerTimes answers callTimes. The times are zero unless the guest's last job was a migration that has completed.
func (k Migration) answerTimes(ctx context.Context, _ string, query api.GuestQuery) (api.MoveResult, error) {
	stats, err := k.Virt.CompletedJob(ctx, query.UUID)
	if !stats.Completed || stats.Backup {
		return api.MoveResult{}, err
	}
	return api.MoveResult{Duration: stats.Elapsed.Milliseconds(), Downtime: stats.Downtime.Milliseconds()}, nil
}

// withTimes completes the conclusion of a successful live migration. The times are omitted if the destination does not report them.
func (k Migration) withTimes(ctx context.Context, cmd command.Command, plan MigrationPlan, arrival Conclusion) Conclusion {
	result, err := callTimes.Do(ctx, k.Peers, plan.To, plan.query())
	if err == nil && result.Duration > 0 {
		arrival.Notes = append(arrival.Notes, "the migration took "+jobrun.MigrationTimes(result))
	}
	if throttle := k.loadConvergence(cmd).Throttle; throttle > 1 {
		arrival.Notes = append(arrival.Notes, fmt.Sprintf("the guest was throttled by up to %d%%", throttle))
	}

	result.Guest = plan.Guest
	result.Host = plan.To
	arrival.Result = &result
	return arrival
}
