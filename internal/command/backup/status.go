package backup

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job/step"
)

func (k backupCreate) Status(ctx context.Context, c command.Command, p createPlan) (s command.Status, _ error) {
	if p.Push {
		s = liveStatus(ctx, k.Deps, c, p.UUID)
	} else {
		s, _ = deps.JobStatus(ctx, k.Jobs, c.Key)
	}
	if s.Where == command.Running && printed(k.Jobs, c.Key, step.FailedWord) {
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

// liveStatus returns the status of a job that waits for libvirt's backup of a running guest.
func liveStatus(ctx context.Context, d deps.Deps, c command.Command, uuid string) command.Status {
	s, _ := deps.JobStatus(ctx, d.Jobs, c.Key)
	if s.Where != command.Running {
		return s
	}
	if j, err := d.Virt.JobStats(ctx, uuid); err == nil && j.Active {
		s.Progress = model.Progress{Phase: "copying", Done: j.Done, Total: j.Total}
	}
	return s
}
