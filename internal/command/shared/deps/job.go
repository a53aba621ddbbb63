package deps

import (
	"context"

	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/job"
)

// Cancel implements Command for the types whose only background work is their job.
func (d Deps) Cancel(ctx context.Context, c command.Command) error { return d.Jobs.Stop(ctx, c.Key) }

// JobStatus turns the state of a job into a Status.
func JobStatus(ctx context.Context, jobs Jobs, key string) (command.Status, job.Report) {
	return kind.JobStatus(ctx, jobs, key)
}
