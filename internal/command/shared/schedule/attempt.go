package schedule

import (
	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// State is how far an attempt has come.
type State int

// States of an attempt. Only one that is Running, Done, Failed or Unknown has a sub-command.
const (
	Waiting State = iota // for other tasks
	Ready                // it can be submitted
	Running
	Done
	Failed
	Unknown   // an administrator must resolve its sub-command
	Refused   // its request was not accepted
	Skipped   // it is omitted, or a task that it needs has not succeeded
	Cancelled // the command was cancelled before this attempt was submitted
)

// Ended reports whether the state is final.
func (s State) Ended() bool {
	return s != Waiting && s != Ready && s != Running
}

// Attempt is one try at a task.
type Attempt struct {
	Task  Task
	Retry int // the number of earlier attempts
	State State
	Child command.Child
	// Reason explains the states Failed, Unknown and Refused.
	Reason api.Text
	// Refusal is the error of an attempt that is Refused.
	Refusal error
	// Pausing is set while the task's Pause lasts.
	Pausing bool
}

// Repeatable reports whether the attempt has failed without being cancelled, and its task allows retries.
func (a Attempt) Repeatable() bool {
	failedByItself := a.Child.Status == command.ChildFailed && a.Child.Cancelled == ""
	return failedByItself && a.Task.Retries
}

// Next returns the attempt that follows a repeatable one. The scheduler makes only the second attempt ready by itself, but it
// observes any later one that the command has passed to Scheduler.Submit.
func (a Attempt) Next() Attempt {
	return Attempt{Task: a.Task, Retry: a.Retry + 1, State: Ready}
}

func (a Attempt) key() string {
	return AttemptKey(a.Task.Key, a.Retry)
}

// completed returns the part of the task's weight that counts as done. A task that has ended in any way counts in full.
func (a Attempt) completed() int64 {
	if a.State.Ended() {
		return a.Task.Weight
	}

	sample := a.Child.Progress
	if sample == nil || sample.Total <= 0 {
		return 0
	}
	return int64(float64(a.Task.Weight) * float64(sample.Done) / float64(sample.Total))
}
