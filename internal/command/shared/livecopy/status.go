package livecopy

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// Status returns the status of a job that waits for libvirt's backup of a running guest.
func Status(ctx context.Context, d deps.Deps, c command.Command, uuid string) command.Status {
	s, _ := deps.JobStatus(ctx, d.Jobs, c.Key)
	if s.Where != command.Running {
		return s
	}
	if j, err := d.Virt.JobStats(ctx, uuid); err == nil && j.Active {
		s.Progress = model.Progress{Phase: "copying", Done: j.Done, Total: j.Total}
	}
	return s
}
