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
	return s, nil
}
