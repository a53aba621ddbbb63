package create

import (
	"context"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/livecopy"
)

func (k backupCreate) Status(ctx context.Context, c command.Command, p createPlan) (s command.Status, _ error) {
	if p.Push {
		s = livecopy.Status(ctx, k.Deps, c, p.UUID)
	} else {
		s, _ = deps.JobStatus(ctx, k.Jobs, c.Key)
	}
	if s.Where == command.Running && livecopy.Printed(k.Jobs, c.Key, step.FailedWord) {
		s.Where = command.Ended
	}
	s.Busy = deps.CanAwait(k.Jobs)
	return s, nil
}

// Tend implements command.Tender.
func (k backupCreate) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	deps.AwaitJob(ctx, k.Jobs, c.Key)
	return nil
}
