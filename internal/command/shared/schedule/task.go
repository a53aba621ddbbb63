// Package schedule runs the sub-commands of a command side by side, each as soon as those that it waits for have ended.
//
// The command derives its tasks from its stored plan. The scheduler stores nothing: it finds the sub-command of each task in
// the journal by its idempotency key, so a restarted daemon, even of a later release, continues where the last one stopped.
//
// The work of the command uses it as follows:
//   - Status calls Scheduler.Observe, and returns Report.Status.
//   - WhileRunning observes, passes the ready attempts through Report.Fit, and gives the rest to Scheduler.Submit.
//   - Cancel calls Scheduler.Cancel.
//   - Finish observes, derives its outcome from the report, and calls Scheduler.Forget.
package schedule

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/api"
)

// Task describes a sub-command and what it waits for. It refers to other tasks by their indexes, which must be lower than its own.
type Task struct {
	// Key is the idempotency key of the first attempt. It must not change between releases.
	Key string
	// Request returns the request of an attempt. retry is the number of earlier attempts.
	Request func(retry int) api.CommandRequest
	// Check, if set, precedes each submission. Its error counts as a refusal.
	Check func(context.Context) error
	// Subject is that of command.Children.
	Subject string
	// Omitted is set for a task that is never submitted. It only keeps the indexes equal to those of the plan.
	Omitted bool

	// After lists the tasks that must have ended, with any result.
	After []int
	// Needs lists the tasks that must have succeeded. If one ends in another way, this task is skipped.
	Needs []int

	// Pause is how long the tasks that wait for this one keep waiting after its success, or after any end with PauseAfterFailure.
	Pause             time.Duration
	PauseAfterFailure bool

	// Retries is set if a failure is followed by a second attempt. A refusal and a cancellation are not.
	Retries bool
	// Pool names the tasks that share a limited number of places; see Report.Fit. A task without one has no limit.
	Pool string
	// Weight is the task's share of the progress, in bytes.
	Weight int64
}

// AttemptKey returns the idempotency key of an attempt at a task. retry is the number of earlier attempts.
func AttemptKey(key string, retry int) string {
	switch retry {
	case 0:
		return key
	case 1:
		return key + " again"
	}
	return fmt.Sprintf("%s again %d", key, retry)
}
