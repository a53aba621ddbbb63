package kind

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
)

// Work is what the executor does for a plan. Only Finish is required. The functions are those of command.Kind and command.WhileRunner.
type Work[P any] struct {
	Start func(context.Context, *Run[P]) error
	// Status is nil if nothing runs outside of Start and Finish.
	Status       func(context.Context, *Run[P]) (command.Status, error)
	WhileRunning func(context.Context, *Run[P]) error
	// Finish returns Done, Failed, Attempt.Fail, Waiting or Undecided. It is repeated after any other error, also in a cancelled
	// command, so a failed observation or clean-up never becomes a result.
	Finish func(context.Context, *Run[P]) error
	Cancel func(context.Context, *Run[P]) error
}

// Always returns the Type.Work of a type that has one kind of work.
func Always[P any](work Work[P]) func(P) Work[P] {
	return func(P) Work[P] { return work }
}

// Stepwise is work in the daemon that has steps to finish or undo after an interruption, or that Type.Judge cannot judge. finish is
// always called, and must itself begin no work if the command is cancelled or its host has restarted.
func Stepwise[P any](finish func(context.Context, *Run[P]) error) func(P) Work[P] {
	return Always(Work[P]{Finish: finish})
}

// Direct is work in the daemon that must never be done late. A command that is cancelled, or whose host has restarted, may have been
// reported as failed, and the administrator may have repeated or reversed it since. Type.Judge then takes the place of finish, so it
// must also work on the executor.
func Direct[P any](finish func(context.Context, *Run[P]) error) func(P) Work[P] {
	return Stepwise(func(ctx context.Context, r *Run[P]) error {
		if r.Rebooted { // even the steps after the commit point could undo what other hosts have done since
			return r.judge(ctx, r)
		}
		if r.Cancelled != "" {
			return finishCancelled(ctx, r, finish)
		}
		return finish(ctx, r)
	})
}

// finishCancelled completes a command only if it has taken effect. A cancellation ends it even if that is unknown.
func finishCancelled[P any](ctx context.Context, r *Run[P], finish func(context.Context, *Run[P]) error) error {
	verdict, err := verdictOf(r.judge(ctx, r))
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r.notes = nil
	r.result = nil
	if err != nil {
		return Failed("%s; it may have taken effect before: %v", r.Cancellation(), err)
	}
	if verdict.Outcome == command.Done {
		return finish(ctx, r)
	}
	return Failed("%s; any steps that it had completed remain", r.Cancellation())
}

// Jobs observes and stops programs that run outside of the daemon.
type Jobs interface {
	Status(ctx context.Context, id string) (job.Report, error)
	Stop(ctx context.Context, id string) error
}

// Job is work whose backend is the job with the command's key, which start starts.
func Job[P any](jobs Jobs, start, finish func(context.Context, *Run[P]) error) Work[P] {
	return Work[P]{
		Start: start,
		Status: func(ctx context.Context, r *Run[P]) (command.Status, error) {
			status, _ := JobStatus(ctx, jobs, r.Key)
			return status, nil
		},
		Finish: finish,
		Cancel: func(ctx context.Context, r *Run[P]) error { return jobs.Stop(ctx, r.Key) },
	}
}

// JobStatus turns the state of a job into a Status.
func JobStatus(ctx context.Context, jobs Jobs, key string) (command.Status, job.Report) {
	report, err := jobs.Status(ctx, key)
	if err != nil {
		return command.Status{State: command.Unknown, Reason: api.OneLine(err.Error())}, report
	}
	status := command.Status{State: command.Running, Progress: report.Progress}
	switch report.State {
	case job.Exited:
		status.State = command.Ended
	case job.Gone:
		status.State = command.Gone
	case job.Running:
		return status, report
	}
	status.Reason = report.String()
	return status, report
}
