package schedule

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/env"
)

// Scheduler observes, submits and cancels the tasks of any number of commands. It is safe for concurrent use.
type Scheduler struct {
	children func(parent command.Command) command.Children
	now      func() time.Time
	refusals refusals
}

// New returns a scheduler that submits to this host's command manager.
func New(d deps.Deps) *Scheduler {
	children := func(parent command.Command) command.Children { return d.Commands().Children(parent) }
	return &Scheduler{children: children, now: d.Now}
}

func (s *Scheduler) childrenFor(parent command.Command, task Task) command.Children {
	children := s.children(parent)
	children.Subject = task.Subject
	return children
}

// Observe determines the state of each task, and changes nothing. With an error, the report has the tasks up to the one that
// could not be read.
func (s *Scheduler) Observe(ctx context.Context, parent command.Command, tasks []Task) (Report, error) {
	report := make(Report, 0, len(tasks))
	for _, task := range tasks {
		attempt, err := s.observe(ctx, parent, task, report)
		if err != nil {
			return report, err
		}
		report = append(report, attempt)
	}
	return report, nil
}

// observe determines the state of one task from its sub-command, or else from the tasks before it.
func (s *Scheduler) observe(ctx context.Context, parent command.Command, task Task, earlier Report) (Attempt, error) {
	if task.Omitted {
		return Attempt{Task: task, State: Skipped}, nil
	}

	attempt, err := s.current(ctx, parent, task)
	if err != nil {
		return Attempt{}, err
	}

	switch attempt.Child.Status {
	case command.ChildAbsent:
		attempt = s.unsubmitted(parent, attempt, earlier)
	case command.ChildRunning:
		attempt.State = Running
	case command.ChildDone:
		attempt.State = Done
	case command.ChildFailed:
		attempt.State = Failed
		attempt.Reason = attempt.Child.Text()
	case command.ChildUnknown:
		attempt.State = Unknown
		attempt.Reason = attempt.Child.Text()
	}
	attempt.Pausing = s.pausing(attempt)
	return attempt, nil
}

// current returns the last attempt that was submitted, unless the first or the second attempt is still to be made. It leaves the
// state to its caller.
func (s *Scheduler) current(ctx context.Context, parent command.Command, task Task) (Attempt, error) {
	children := s.childrenFor(parent, task)
	first, err := children.Find(ctx, task.Key)
	if err != nil {
		return Attempt{}, err
	}

	attempt := Attempt{Task: task, Child: first}
	for attempt.Repeatable() {
		next := attempt.Next()
		next.Child, err = children.Find(ctx, next.key())
		if err != nil {
			return Attempt{}, err
		}

		due := next.Retry == 1 && parent.Cancelled == ""
		if next.Child.Status == command.ChildAbsent && !due {
			break
		}
		attempt = next
	}
	return attempt, nil
}

// unsubmitted completes an attempt that has no sub-command.
func (s *Scheduler) unsubmitted(parent command.Command, attempt Attempt, earlier Report) Attempt {
	attempt.Refusal = s.refusals.find(parent.Key, attempt.key())
	switch {
	case attempt.Refusal != nil:
		attempt.State = Refused
		attempt.Reason = api.Textf("%v", attempt.Refusal)
	case earlier.rulesOut(attempt.Task):
		attempt.State = Skipped
	case parent.Cancelled != "":
		attempt.State = Cancelled
	case earlier.holdsBack(attempt.Task):
		attempt.State = Waiting
	default:
		attempt.State = Ready
	}
	return attempt
}

// pausing reports whether an attempt's sub-command has ended less than the task's Pause ago.
func (s *Scheduler) pausing(attempt Attempt) bool {
	if attempt.Task.Pause <= 0 {
		return false
	}

	recent := s.now().Sub(attempt.Child.Finished) < attempt.Task.Pause
	switch attempt.State {
	case Done:
		return recent
	case Failed, Unknown:
		return recent && attempt.Task.PauseAfterFailure
	default:
		return false
	}
}

// Submit submits attempts, with at most atOnce requests under way at a time. It does not wait for their sub-commands. One that is
// not accepted is Refused in later reports.
func (s *Scheduler) Submit(ctx context.Context, parent command.Command, attempts []Attempt, atOnce int) {
	env.Do(atOnce, len(attempts), func(i int) {
		if err := s.submit(ctx, parent, attempts[i]); err != nil {
			s.Refuse(ctx, parent, err, attempts[i])
		}
	})
}

func (s *Scheduler) submit(ctx context.Context, parent command.Command, attempt Attempt) error {
	task := attempt.Task
	if task.Check != nil {
		if err := task.Check(ctx); err != nil {
			return err
		}
	}

	_, err := s.childrenFor(parent, task).Ensure(ctx, attempt.key(), task.Request(attempt.Retry))
	return err
}

// Refuse ends attempts without submitting them. It does nothing if ctx has ended, because that may be the only cause of the error.
func (s *Scheduler) Refuse(ctx context.Context, parent command.Command, why error, attempts ...Attempt) {
	if ctx.Err() != nil {
		return
	}
	for _, attempt := range attempts {
		s.refusals.add(parent.Key, attempt.key(), why)
	}
}

// Cancel cancels the sub-commands that are running, as far as it can find them. A cancellation can cross a submission, so the
// command must repeat the call until it ends.
func (s *Scheduler) Cancel(ctx context.Context, parent command.Command, tasks []Task) error {
	report, unread := s.Observe(ctx, parent, tasks)

	var running []command.Child
	for _, attempt := range report.In(Running) {
		running = append(running, attempt.Child)
	}
	return errors.Join(unread, s.children(parent).Cancel(ctx, running...))
}

// Forget drops the refusals of a command that has ended.
func (s *Scheduler) Forget(parent command.Command) {
	s.refusals.forget(parent.Key)
}
