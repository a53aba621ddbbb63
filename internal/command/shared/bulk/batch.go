// Package bulk applies one action, such as a migration, to several guests.
package bulk

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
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

// Start implements deps.Command. Tend submits the commands.
func (k Batch) Start(ctx context.Context, c command.Command, p Plan) error {
	k.announce(ctx, c, p)
	return k.prepare(ctx, c, p)
}

func (k Batch) prepare(ctx context.Context, c command.Command, p Plan) error {
	if k.Prepare == nil {
		return nil
	}
	return k.Prepare(ctx, c, p)
}

// Status implements deps.Command.
func (k Batch) Status(ctx context.Context, c command.Command, p Plan) (command.Status, error) {
	report, err := k.observe(ctx, c, p)
	if err != nil {
		return command.Status{}, err
	}
	return report.Status(k.phase(p, report)), nil
}

// Tend implements command.Tender. It fills the free places, and repeats a cancellation that crossed a submission.
func (k Batch) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	var p Plan
	if err := deps.DecodePlan(c, &p); err != nil {
		return err
	}
	if c.Cancelled != "" {
		return k.Cancel(ctx, c)
	}
	if p.atShutdown() && k.shutdownIsOver(c, p) {
		return k.giveUp(ctx, c)
	}

	report, err := k.observe(ctx, c, p)
	if err != nil {
		return err
	}
	due := k.due(p, report)
	if k.Burst > 0 && len(due) > k.Burst {
		due = due[:k.Burst]
	}
	if len(due) == 0 {
		return nil
	}

	if unprepared := k.prepare(ctx, c, p); unprepared != nil { // the daemon may have been killed before Start
		k.scheduler.Refuse(ctx, c, unprepared, due...)
	} else {
		k.scheduler.Submit(ctx, c, due, env.Few)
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

// Cancel implements deps.Command.
func (k Batch) Cancel(ctx context.Context, c command.Command) error {
	var p Plan
	if err := deps.DecodeKnownPlan(c, &p); err != nil {
		return err
	}
	return k.scheduler.Cancel(ctx, c, k.tasks(c, p))
}

// Forget drops the refusals of a batch that has ended.
func (k Batch) Forget(c command.Command) {
	k.scheduler.Forget(c)
}
