package volume

import (
	"context"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/jobrun"
)

// jobFailure ensures that the job of a command can no longer run, and returns why it has failed, or nil if it has
// succeeded. startErr is the error of Start. err is set if the result is not known yet.
func jobFailure(ctx context.Context, d deps.Deps, cmd command.Command, startErr error) (failure, err error) {
	report, err := jobrun.Result(ctx, d.Jobs, cmd.Key)
	if err != nil {
		return nil, err
	}
	if report.OK() {
		return nil, nil
	}
	return command.ErrorOf(jobrun.FailureReason(d.Jobs, cmd, report, startErr)), nil
}
