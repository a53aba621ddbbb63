// Package command runs commands that outlive a connection, the daemon and the submitting host. It keeps their journal
// and state machine, sends them to other hosts, and determines their result after a failure.
//
// Every command has an origin, the daemon that received it, and an executor, the daemon that runs it. Each has a journal
// row, which is the same row if both are this host. A Kind does the work. No result is guessed: a command whose outcome is
// unknown is observed until it is known, or until an administrator resolves it.
package command

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/summary"
)

// Kind is a command type, such as the migration of a guest. The manager journals a state before it calls a method, and the
// result afterwards. The daemon can die between any two lines, so each method observes first and does only what is
// missing.
//
// Investigate runs on the origin, and all other methods on the executor. For one command they never run concurrently,
// except Cancel. If ctx ends, the daemon is stopping, and the method must return whatever the state of its work.
//
// An error is, or wraps, an *api.Error with one line for an administrator.
type Kind interface {
	// Plan validates a request and names its exact targets. It changes nothing. An error refuses the command, which is
	// then not journalled.
	Plan(ctx context.Context, args json.RawMessage) (Plan, error)

	// Start acquires locks, creates destinations and starts the backend. Without a backend, it may do all the work. It is
	// repeated only for a command that had merely been accepted when the daemon stopped. An error does not prove that
	// nothing has started, so Status follows regardless.
	Start(ctx context.Context, c Command) error

	// Status reads the state of the work from the backend, such as a job's exit record or libvirt, and never from
	// memory. It changes nothing, and must be cheap, because it is called about once a second.
	Status(ctx context.Context, c Command) (Status, error)

	// Finish verifies the work, commits or removes what it has created, releases the locks and returns the verdict. It is
	// repeated after an error or NotYet. Without a backend, it may do the rest of the work.
	//
	// s.State is Ended or Gone. Gone does not mean failure: a migration whose job is gone may have succeeded.
	Finish(ctx context.Context, c Command, s Status) (Verdict, error)

	// Cancel asks the backend to stop, without waiting. It is also called, with a deadline of a few seconds, when the origin
	// is lost or the daemon stops. Cancelling finished work is not an error.
	Cancel(ctx context.Context, c Command) error

	// Investigate determines the result of a command whose executor is dead or does not know it, from the shared storage
	// and the other hosts. It changes nothing, and is repeated after an error. c.Plan is empty if the executor never replied.
	Investigate(ctx context.Context, c Command) (Verdict, error)
}

// WhileRunner is a Kind that has work of its own while its backend runs, such as recording a checkpoint.
type WhileRunner interface {
	// WhileRunning follows each Status that has found the backend running. It should be quick. An error is logged.
	WhileRunning(ctx context.Context, c Command, s Status) error
}

// Briefer is a Kind that says whether its commands usually end within seconds.
type Briefer interface {
	IsBrief() bool
}

// Plan is a validated request.
type Plan struct {
	// Targets exclude other unfinished commands with the same target, unless both only read it.
	Targets []Target
	// Record contains what the type needs later, such as a guest's UUID. Both hosts store its JSON as Command.Plan.
	Record any
	// Volumes, Guests and Backups are the tables of a preview. An Explainer adds what is lost and what changes.
	Volumes []api.PlannedVolume
	Guests  []api.PlannedGuest
	Backups []api.PlannedBackup
	// Definition is the XML of the guest that the command would create, for --print-xml.
	Definition string
	// Notes are what else --plan should show, and Remedies the commands that they may advise.
	Notes    []string
	Remedies []api.Remedy
	// Stop is set in a preview that has used AssumesStop for a running guest.
	Stop RequiredStop
	// Once means that the plan records the state before the command, so it cannot be made again after a lost journal.
	Once bool
	// Backend means that the work continues outside the daemon after Start, and survives a restart.
	Backend bool
}

// Note adds notes with their remedies.
func (p *Plan) Note(notes ...api.Text) {
	for _, note := range notes {
		p.Notes = append(p.Notes, note.Message)
		p.Remedies = append(p.Remedies, note.Remedies...)
	}
}

// RequiredStop is a guest that must be stopped before a command is accepted. The zero value is none.
type RequiredStop struct {
	Guest string
	// Obstacle is the refusal of a submission. It is nil if the command never works with a running guest.
	Obstacle error
}

// IsNeeded reports whether there is such a guest.
func (s RequiredStop) IsNeeded() bool { return s.Guest != "" }

// describe returns what the user is told.
func (s RequiredStop) describe() api.PlannedStop {
	remedy := api.Advise("virtlvm guest stop %s", s.Guest)
	note := fmt.Sprintf("guest %s must be stopped first with %s", s.Guest, remedy)
	if s.Obstacle != nil {
		note += ": " + s.Obstacle.Error()
	}
	return api.PlannedStop{Guest: s.Guest, Note: note, Remedy: remedy}
}

// Prepare calls Kind.Plan, and also returns the encoded Plan.Record.
func Prepare(ctx context.Context, kind Kind, args json.RawMessage) (plan Plan, record json.RawMessage, err error) {
	if plan, err = kind.Plan(ctx, args); err == nil && plan.Record != nil {
		record, err = json.Marshal(plan.Record)
	}
	return plan, record, err
}

// Placer is a Kind that selects the executor of a request that names none; "" means this host. Place changes nothing. Its
// answer can be outdated a moment later, so Plan on that host decides.
type Placer interface {
	Place(ctx context.Context, args json.RawMessage) (host string, err error)
}

// Preempter is a Kind that takes precedence over other commands. Its previews disregard the work that Preempt would end, so that
// the origin can refuse a request before anything has given way to it.
type Preempter interface {
	// IsObstructed reports whether Preempt would interrupt anything. It changes nothing.
	IsObstructed(ctx context.Context, args json.RawMessage) bool
	// Preempt precedes the placement and the plan of a submission. Its warnings become those of a command that runs on the origin.
	Preempt(ctx context.Context, args json.RawMessage)
}

// Target is a volume or a guest.
type Target = model.Target

// Command is a command as its Kind sees it.
type Command struct {
	// Key is unique on all hosts and never reused, even after a lost journal: ORIGIN-SEQUENCE.
	// Name units, files and tags after it. Letters, digits, dots and dashes, at most 80.
	Key      string
	ID       int64 // of the row on this host, for messages
	Kind     string
	Args     json.RawMessage // as they were asked for
	Plan     json.RawMessage // Plan.Record
	Targets  []Target
	State    model.CommandState
	Origin   string // host names
	Executor string
	Cause    string // who asked, such as "operator uid 0"
	Created  time.Time
	Deadline time.Time
	// OnDisconnect says what becomes of it when the origin is lost.
	OnDisconnect model.Disconnect
	// Cancelled is why it was asked to end; "" if it was not.
	Cancelled string
	// Aborted is set by a type that cancels its own work, with the failure in Cancelled.
	Aborted bool
	// Confirmed is set if the request is bound to a plan that its caller has seen.
	Confirmed bool
	// Rebooted is set if this host was restarted after it had accepted the command.
	Rebooted bool
	// Disowned is set for Investigate if the executor is up, but has no plan of the command: the request never arrived, or the
	// journal was lost. That host will never start the command, although a job of it may still be running.
	Disowned bool
	// Progress is the last one known.
	Progress model.Progress
}

// Cancellation is the reason why a cancelled command has failed.
func (c Command) Cancellation() string {
	if c.Aborted {
		return c.Cancelled
	}
	return "it was cancelled: " + c.Cancelled
}

// BackendState is the state of a command's backend.
type BackendState string

// States of a backend.
const (
	Running BackendState = "running" // the backend works
	Ended   BackendState = "ended"   // it has ended and left its exit record
	Gone    BackendState = "gone"    // there is no backend and no record: never begun, or lost
	Unknown BackendState = "unknown" // cannot be determined now, such as while libvirt restarts
)

// Status is the observed state of a command's work.
type Status struct {
	State    BackendState
	Progress model.Progress
	// Reason is one line on why State is Unknown, or how the backend ended.
	Reason string
	// Busy: WhileRunning itself does the work, a part at a time, and is called again without a pause.
	Busy bool
	// StartErr is the error of Start, if Start has just failed. It is nil after a restart.
	StartErr error
}

// Outcome is how a command ended.
type Outcome string

// Outcomes.
const (
	Done    Outcome = "done"     // it has succeeded
	NotDone Outcome = "not done" // it has failed, and partial work was removed or is reported
	NotYet  Outcome = "not yet"  // unknown; the method is called again
)

// Verdict is how a command ended, or that this is not known yet.
type Verdict struct {
	Outcome Outcome
	Answer  json.RawMessage // for the origin; may be nil
	// Reason is one line: why it failed or is not known yet; for Done, what it achieved.
	Reason string
	// Lines are the statements of which Reason consists, if it has several, and Remedies what it advises. Only a final verdict has them.
	Lines    []string
	Remedies []api.Remedy
	// Running marks a NotYet that is not a fault: the command is monitored for as long as it takes.
	Running bool
}

// Failure returns the verdict of a command that has failed.
func Failure(format string, args ...any) Verdict {
	text := api.Textf(format, args...)
	return Verdict{Outcome: NotDone, Reason: api.OneLine(text.Message), Remedies: text.Remedies}
}

// WithNote returns the verdict with another statement at its end.
func (v Verdict) WithNote(note api.Text) Verdict {
	return v.withLines(slices.Concat(v.lines(), []string{note.Message}), note.Remedies)
}

// repeats reports whether the reason already has a text, whatever its wording. It only keeps a failure from saying that twice. No other
// evidence exists: a retry meets a new error with the same text, and a cause can pass through a stored plan or a job.
func (v Verdict) repeats(text string) bool { return strings.Contains(v.Reason, text) }

// withPreface returns the verdict with words before its first statement.
func (v Verdict) withPreface(preface string) Verdict {
	lines := slices.Clone(v.lines())
	if len(lines) == 0 {
		return v.withLines([]string{preface}, nil)
	}
	lines[0] = preface + ": " + lines[0]
	return v.withLines(lines, nil)
}

// withLines replaces the statements, and adds remedies.
func (v Verdict) withLines(lines []string, remedies []api.Remedy) Verdict {
	v.Reason = summary.Join(lines)
	v.Remedies = api.RemediesIn(v.Reason, v.Remedies, remedies)
	v.Lines = nil
	if len(lines) > 1 {
		v.Lines = lines
	}
	return v
}

// Statements returns its lines, each with its remedies.
func (v Verdict) Statements() []api.Text { return Statements(v.lines(), v.Remedies...) }

func (v Verdict) lines() []string { return summary.Lines(v.Reason, v.Lines) }

// DefaultTimeout is the deadline of a command that names none. A deadline kills nothing: the
// command becomes DANGLED_IN_BACKEND and is monitored until it ends.
const DefaultTimeout = 24 * time.Hour
