package migrate

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// callTimes answers an api.GuestQuery with the times of the migration that brought the guest. The
// source may no longer know the guest.
var callTimes = api.PeerCall[api.GuestQuery, api.MoveResult]{Path: "/v1/peer/migration/times", Feature: api.FeatureConvergence}

func (k Migration) answerTimes(ctx context.Context, _ string, q api.GuestQuery) (api.MoveResult, error) {
	j, err := k.Virt.CompletedJob(ctx, q.UUID)
	if !j.Completed || j.Backup {
		return api.MoveResult{}, err
	}
	return api.MoveResult{Duration: j.Elapsed.Milliseconds(), Downtime: j.Downtime.Milliseconds()}, nil
}

// withTimes completes the verdict on a successful live migration.
func (k Migration) withTimes(ctx context.Context, c command.Command, p MigrationPlan, v command.Verdict) (command.Verdict, error) {
	r, err := callTimes.Do(ctx, k.Peers, p.To, p.query())
	if err == nil && r.Duration > 0 {
		v.Reason += "; the migration took " + deps.MigrationTimes(r)
	}
	if throttle := k.convergence(c).Throttle; throttle > 1 {
		v.Reason += fmt.Sprintf("; the guest was throttled by up to %d%%", throttle)
	}
	r.Guest, r.Host = p.Guest, p.To
	return deps.WithResult(v, r)
}
