// Package bulk applies one action, such as a migration, to several guests.
package bulk

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/schedule"
	"virtlvm/internal/engine/env"
)

// Batch applies an action to several guests, each with a command of its own, which survives failures as any other. An
// idempotency key ties that command to the batch, so it is submitted only once.
type Batch struct {
	locate.Locator
	Action
	// Prepare, if set, precedes each round of submissions. It must be repeatable.
	Prepare   func(context.Context, command.Command, Plan) error
	scheduler *schedule.Scheduler
}

// New returns a batch without a preparation.
func New(locator locate.Locator, action Action) Batch {
	return Batch{Locator: locator, Action: action, scheduler: schedule.New(locator.Deps)}
}

// Action is what a batch does with each guest.
type Action struct {
	Noun, Verb, Ongoing, Past string
	Request                   func(Plan, Move) api.CommandRequest
	// Check, if set, precedes each submission. Its error is the reason why the guest has failed.
	Check func(context.Context, command.Command, Plan, Move) error
	// Retries reports whether a failure is followed by a second attempt. Unless Together is set, those run one at a time.
	Retries  func(Plan) bool
	Together bool
	// Burst, if set, limits the submissions of one round.
	Burst int
}

// GuestKey returns the idempotency key of a command's first sub-command for a guest.
func GuestKey(c command.Command, uuid string) string {
	return "command " + c.Key + " " + uuid
}

// tasks returns a task for each move, in the same order. Each waits for those of the earlier stages.
func (k Batch) tasks(c command.Command, p Plan) []schedule.Task {
	var tasks []schedule.Task
	var earlier, earlierStages []int
	for i, move := range p.Moves {
		if i > 0 && move.Stage != p.Moves[i-1].Stage {
			earlierStages = earlier
		}

		task := k.task(c, p, move)
		task.After = earlierStages
		tasks = append(tasks, task)
		earlier = append(earlier, i)
	}
	return tasks
}

func (k Batch) task(c command.Command, p Plan, move Move) schedule.Task {
	if !move.Planned() {
		return schedule.Task{Omitted: true}
	}

	task := schedule.Task{
		Key: GuestKey(c, move.UUID),
		Request: func(retry int) api.CommandRequest {
			attempt := move
			attempt.Retry = retry
			return k.Request(p, attempt)
		},
		Pause:   time.Duration(move.Delay) * time.Second,
		Retries: k.Retries(p),
		Pool:    "guests",
		Weight:  move.Memory,
	}
	if k.Check != nil {
		task.Check = func(ctx context.Context) error { return k.Check(ctx, c, p, move) }
	}
	return task
}

func (k Batch) observe(ctx context.Context, c command.Command, p Plan) (schedule.Report, error) {
	return k.scheduler.Observe(ctx, c, k.tasks(c, p))
}

// Run is one call of a batch's work.
type Run = kind.Run[Plan]

// Work returns the work of a batch. Once no sub-command is left, conclude determines the outcome from their results.
func (k Batch) Work(conclude func(context.Context, *Run, Tally) error) kind.Work[Plan] {
	return kind.Work[Plan]{
		Start:        k.start,
		Status:       k.status,
		WhileRunning: k.submitDue,
		Cancel:       k.cancel,
		Finish: func(ctx context.Context, r *Run) error {
			t, err := k.collect(ctx, r.Command, r.Plan)
			if err != nil {
				return err
			}
			outcome := conclude(ctx, r, t)
			if kind.OutcomeOf(outcome) != command.NotYet {
				k.scheduler.Forget(r.Command)
			}
			return outcome
		},
	}
}

// start leaves the submissions to submitDue.
func (k Batch) start(ctx context.Context, r *Run) error {
	k.announce(ctx, r.Command, r.Plan)
	return k.prepare(ctx, r.Command, r.Plan)
}

func (k Batch) prepare(ctx context.Context, c command.Command, p Plan) error {
	if k.Prepare == nil {
		return nil
	}
	return k.Prepare(ctx, c, p)
}

func (k Batch) status(ctx context.Context, r *Run) (command.Status, error) {
	report, err := k.observe(ctx, r.Command, r.Plan)
	if err != nil {
		return command.Status{}, err
	}
	return report.Status(k.phase(r.Plan, report)), nil
}

// submitDue fills the free places, and repeats a cancellation that crossed a submission.
func (k Batch) submitDue(ctx context.Context, r *Run) error {
	if r.Cancelled != "" {
		return k.cancel(ctx, r)
	}
	if r.Plan.atShutdown() && k.shutdownIsOver(r.Command, r.Plan) {
		return k.giveUp(ctx, r.Command)
	}

	report, err := k.observe(ctx, r.Command, r.Plan)
	if err != nil {
		return err
	}
	due := k.due(r.Plan, report)
	if k.Burst > 0 && len(due) > k.Burst {
		due = due[:k.Burst]
	}
	if len(due) == 0 {
		return nil
	}

	if unprepared := k.prepare(ctx, r.Command, r.Plan); unprepared != nil { // the daemon may have been killed before start
		k.scheduler.Refuse(ctx, r.Command, unprepared, due...)
	} else {
		k.scheduler.Submit(ctx, r.Command, due, env.Few)
	}
	return nil
}

// due returns the attempts to submit now. Unless the action is Together, first attempts take precedence, and a second one runs alone.
func (k Batch) due(p Plan, report schedule.Report) []schedule.Attempt {
	ready := report.In(schedule.Ready)
	if k.Together {
		return report.Fit(ready, p.Parallel)
	}

	first := slices.DeleteFunc(slices.Clone(ready), func(a schedule.Attempt) bool { return a.Retry > 0 })
	if len(first) > 0 {
		return report.Fit(first, p.Parallel)
	}
	if p.atShutdown() {
		return retriesAtShutdown(p, report, k.Now())
	}
	return report.Fit(ready, 1)
}

func (k Batch) cancel(ctx context.Context, r *Run) error {
	return k.scheduler.Cancel(ctx, r.Command, k.tasks(r.Command, r.Plan))
}
