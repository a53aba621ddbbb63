// Package sequence runs the sub-commands of a command one after the other. The command's Finish is called whenever none
// is running. It reads the steps so far, and submits the next one or returns its verdict.
//
// Nothing is stored: each step is found in the journal by its idempotency key, so a restarted daemon continues where the
// last one stopped.
package sequence

import (
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
)

// Runner observes, submits and cancels steps.
type Runner struct{ deps.Deps }

// stepKey must not change between releases.
func stepKey(c command.Command, n int) string { return fmt.Sprintf("command %s step %d", c.Key, n) }

// Steps returns those that a command has submitted, and the last of them.
func (r Runner) Steps(ctx context.Context, c command.Command) (all []command.Child, last command.Child, _ error) {
	for {
		step, err := r.Commands().Children(c).Find(ctx, stepKey(c, len(all)))
		if step.Status == command.ChildAbsent {
			return all, last, err
		}
		all = append(all, step)
		last = step
	}
}

// Submit submits the step that follows those in done. An error means that it was refused.
func (r Runner) Submit(ctx context.Context, c command.Command, done []command.Child, req api.CommandRequest) error {
	_, err := r.Commands().Children(c).Ensure(ctx, stepKey(c, len(done)), req)
	return err
}

// Halted returns why a command must begin no further work, or "". After a restart of its host, the command may have been
// reported as failed, and the administrator may have done something else since.
func (r Runner) Halted(c command.Command) string {
	if c.Cancelled != "" {
		return c.Cancellation()
	}
	if c.Rebooted {
		return r.Host + " was restarted during the command"
	}
	return ""
}

// Status reports the progress of the current step.
func (r Runner) Status(ctx context.Context, c command.Command) (command.Status, error) {
	all, open, err := r.Steps(ctx, c)
	if open.Status != command.ChildRunning || r.isAbandoned(ctx, c, open) {
		return command.Status{State: command.Ended, Busy: true}, err
	}
	phase := fmt.Sprintf("step %d: %s of %s on %s (command %d)", len(all), open.Kind, open.Subject(), open.Executor, open.ID)
	progress := model.Progress{Phase: phase}
	if open.Progress != nil {
		progress.Done = open.Progress.Done
		progress.Total = open.Progress.Total
		if open.Progress.Phase != "" { // the percentage is that of this phase
			progress.Phase += ", " + open.Progress.Phase
		}
	}
	return command.Status{State: command.Running, Progress: progress, Busy: true}, nil
}

// isAbandoned reports whether a cancelled command no longer waits for a step, because the host of that step is off.
func (r Runner) isAbandoned(ctx context.Context, c command.Command, step command.Child) bool {
	return c.Cancelled != "" && step.State != string(model.StateBackend) && r.Engine.Off(ctx, step.Executor)
}

// WhileRunning waits for the current step, so that the next one follows without a pause.
func (r Runner) WhileRunning(ctx context.Context, c command.Command, _ command.Status) error {
	_, open, err := r.Steps(ctx, c)
	if err != nil {
		return err
	}
	if _, err := r.Commands().Children(c).Await(ctx, open, 3*time.Second); err != nil || c.Cancelled == "" {
		return err
	}
	return r.Cancel(ctx, c)
}

// Cancel cancels the current step.
func (r Runner) Cancel(ctx context.Context, c command.Command) error {
	_, open, err := r.Steps(ctx, c)
	return errors.Join(err, r.Commands().Children(c).Cancel(ctx, open))
}

// Work is that of a command that consists only of steps, which finish submits.
func Work[P any](steps Runner, finish func(context.Context, *kind.Run[P]) error) kind.Work[P] {
	return kind.Work[P]{
		Status:       func(ctx context.Context, r *kind.Run[P]) (command.Status, error) { return steps.Status(ctx, r.Command) },
		WhileRunning: func(ctx context.Context, r *kind.Run[P]) error { return steps.WhileRunning(ctx, r.Command, r.Status) },
		Finish:       finish,
		Cancel:       func(ctx context.Context, r *kind.Run[P]) error { return steps.Cancel(ctx, r.Command) },
	}
}

// StepRuns is the outcome after Submit has succeeded.
func StepRuns() error { return kind.Waiting("a step is running") }
