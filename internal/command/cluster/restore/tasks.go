package restore

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/schedule"
)

// requestsAtOnce limits the submissions that are under way at the same time.
const requestsAtOnce = 64

func (t task) restores() bool { return t.Request.Kind == api.KindBackupRestore }
func (t task) starts() bool   { return t.Request.Kind == api.KindGuestStart }

// scheduled translates the stored tasks for the scheduler, in the same order.
func (p plan) scheduled(c command.Command) []schedule.Task {
	var tasks []schedule.Task
	for i, stored := range p.Tasks {
		task := schedule.Task{
			Key:               fmt.Sprintf("command %s task %d", c.Key, i),
			Request:           func(int) api.CommandRequest { return stored.Request },
			After:             p.aheadOf(i),
			Pause:             time.Duration(stored.Delay) * time.Second,
			PauseAfterFailure: true,
			Weight:            stored.Bytes,
		}
		if stored.UUID != "" {
			task.Subject = stored.Guest
		}
		if stored.restores() {
			task.Pool = "restores on " + stored.Request.Executor
		}
		p.linkToGuest(&task, i)
		tasks = append(tasks, task)
	}
	return tasks
}

// aheadOf returns the earlier tasks, of any guest, for which a task waits: for a start, the starts with a higher priority, and for
// a queued restore, those that may take space.
func (p plan) aheadOf(index int) []int {
	task := p.Tasks[index]
	if !task.starts() && !task.Queued {
		return nil
	}

	var ahead []int
	for i, earlier := range p.Tasks[:index] {
		startsFirst := task.starts() && earlier.starts() && earlier.Priority > task.Priority
		allocatesFirst := task.Queued && !earlier.starts()
		if startsFirst || allocatesFirst {
			ahead = append(ahead, i)
		}
	}
	return ahead
}

// linkToGuest makes a task wait for the previous task of its guest, and depend on the guest's restore.
func (p plan) linkToGuest(task *schedule.Task, index int) {
	stored := p.Tasks[index]
	previous := index - 1
	if previous < 0 || p.Tasks[previous].Guest != stored.Guest {
		return
	}

	if stored.Follows {
		task.Needs = append(task.Needs, previous)
	} else {
		task.After = append(task.After, previous)
	}

	for i := previous; i >= 0 && p.Tasks[i].Guest == stored.Guest; i-- {
		if p.Tasks[i].restores() {
			task.Needs = append(task.Needs, i)
		}
	}
}

func (k restorer) status(ctx context.Context, r *run) (command.Status, error) {
	report, err := k.scheduler.Observe(ctx, r.Command, r.Plan.scheduled(r.Command))
	if err != nil {
		return command.Status{}, err
	}
	return report.Status(tallyOf(r.Plan, report).phase()), nil
}

// submitDue fills the free places, and repeats a cancellation that crossed a submission.
func (k restorer) submitDue(ctx context.Context, r *run) error {
	if r.Cancelled != "" {
		return k.cancel(ctx, r)
	}
	report, err := k.scheduler.Observe(ctx, r.Command, r.Plan.scheduled(r.Command))
	if err != nil {
		return err
	}
	due := report.Fit(report.In(schedule.Ready), r.Plan.Parallel)
	k.scheduler.Submit(ctx, r.Command, due, requestsAtOnce)
	return nil
}

func (k restorer) cancel(ctx context.Context, r *run) error {
	return k.scheduler.Cancel(ctx, r.Command, r.Plan.scheduled(r.Command))
}
