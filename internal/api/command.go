package api

import (
	"encoding/json"
	"time"
)

// Routes for background commands. {id} is a command ID in the journal of the responding host.
const (
	RouteCommandPlan    = "/v1/commands/plan"         // POST CommandRequest -> CommandPlan
	RouteCommandCancel  = "/v1/commands/{id}/cancel"  // POST CancelRequest -> Command
	RouteCommandResolve = "/v1/commands/{id}/resolve" // POST ResolveRequest -> Command
	RouteEvents         = "/v1/events"                // GET -> []Event, or server-sent events
)

// Command is a journal record: a background command, or a step such as one LVM call. A background command has a
// record on its origin and on its executor. It has ended once `finished` is present, and it succeeded if `error`
// is then absent.
type Command struct {
	ID   int64  `json:"id"`   // unique on this host
	Kind string `json:"kind"` // command type such as "volume.create", or step type such as "activate"
	// One of "CREATED", "STARTED", "PROCESSING", "PROCESSING_IN_BACKEND", "COMPLETED", "FAILED", "TIMED_OUT",
	// "INTERRUPTED", "DANGLED_IN_BACKEND", "RECONCILING", "RECONCILED", "RECONCILE_FAILED", "RECONCILE_RETRY",
	// "RECONCILE_SKIPPED". The final states are COMPLETED, FAILED and RECONCILED.
	State    string    `json:"state"`
	Argv     []string  `json:"argv"`                // command line of a step
	Targets  []string  `json:"targets"`             // affected volumes ("vg/lv") and guests
	HookCall int64     `json:"hook_call,omitempty"` // ID of the hook call that caused the step
	Cause    string    `json:"cause"`               // initiator, such as "hook prepare vm1" or "operator uid 0"
	Created  time.Time `json:"created"`
	Finished time.Time `json:"finished,omitzero"`
	ExitCode int       `json:"exit_code"` // exit status of a step's program; 0 for another command that has succeeded; else -1
	Stderr   string    `json:"stderr,omitempty"`
	Error    string    `json:"error,omitempty"`   // why the command failed
	Outcome  string    `json:"outcome,omitempty"` // human-readable result
	// Summary is the error or the outcome of a background command without the warnings: the main statement, and then its notes.
	// A result that release 0.6.0 has recorded is one line.
	Summary []string `json:"summary,omitempty"`
	// Remedies are commands that the summary advises. It can advise others too.
	Remedies []Remedy `json:"remedies,omitempty"`
	// Warnings include those of its sub-commands. The error or the outcome ends with their messages.
	Warnings []Warning `json:"warnings,omitempty"`
	PID      int       `json:"pid,omitempty"` // process ID of a step's program

	// The remaining fields are empty for a step.

	Side         string          `json:"side,omitempty"`       // role of this host, one of "local", "origin", "executor"
	Origin       string          `json:"origin,omitempty"`     // host that received the submission
	Executor     string          `json:"executor,omitempty"`   // host that runs the command
	Sequence     int64           `json:"sequence,omitempty"`   // request number, unique on the origin
	PeerState    string          `json:"peer_state,omitempty"` // on the origin, the state that the executor last reported
	PeerID       int64           `json:"peer_id,omitempty"`    // on the origin, the command's ID on the executor
	Args         json.RawMessage `json:"args,omitempty"`       // arguments as submitted, with confidential values redacted
	Deadline     time.Time       `json:"deadline,omitzero"`
	OnDisconnect string          `json:"on_disconnect,omitempty"` // "continue", "cancel"
	Cancelled    string          `json:"cancelled,omitempty"`     // who requested cancellation, and why
	Why          string          `json:"why,omitempty"`           // reason for the current state
	Changed      time.Time       `json:"changed,omitzero"`        // time of the last state change
	Attempts     int             `json:"attempts,omitempty"`      // number of attempts to determine the outcome
	Next         time.Time       `json:"next,omitzero"`           // time of the next attempt
	Progress     *Progress       `json:"progress,omitempty"`
	// Result of a successful command; the request schema of each command type names its type. Absent if an operator
	// resolved the command or the executor did not report a result.
	Answer         json.RawMessage `json:"answer,omitempty"`
	Unacknowledged bool            `json:"unacknowledged,omitempty"` // the other host has not confirmed the result yet
	History        []Transition    `json:"history,omitempty"`        // oldest first; omitted from listings
}

// Progress is the progress of the current phase of a running command. Within a phase, done/total never falls.
type Progress struct {
	Done  int64     `json:"done"`            // bytes
	Total int64     `json:"total,omitempty"` // bytes; absent if unknown
	Speed int64     `json:"speed,omitempty"` // bytes per second; absent if unknown
	Phase string    `json:"phase,omitempty"` // current activity, or what the command waits for
	Left  int64     `json:"left,omitempty"`  // estimated seconds to the end of the phase; absent if unknown
	At    time.Time `json:"at,omitzero"`     // time of the measurement
	Moved time.Time `json:"moved,omitzero"`  // when the command last advanced
}

// Transition is a state change, or a remark if both states are equal.
type Transition struct {
	Time  time.Time `json:"time"`
	From  string    `json:"from"`
	To    string    `json:"to"`
	Cause string    `json:"cause,omitempty"`
}

// Event is a transition of any command in the journal.
type Event struct {
	ID      int64     `json:"id"` // increasing, with gaps
	Time    time.Time `json:"time"`
	Command int64     `json:"command"` // command ID
	Kind    string    `json:"kind"`
	Side    string    `json:"side"`
	Targets []string  `json:"targets"`
	From    string    `json:"from"` // previous state
	To      string    `json:"to"`   // new state; unchanged for a remark
	Cause   string    `json:"cause,omitempty"`
}

// CommandFilter selects journal records.
type CommandFilter struct {
	Limit  int
	Before int64     // only rows with a smaller id; 0: from the newest
	States []string  // only these; "open": all that have not ended
	Since  time.Time // only rows created since
	// Submitted selects only background commands, without the steps and queries that hooks and commands cause.
	Submitted bool
	// Guests, unless nil, selects only the background commands for the guests with these UUIDs.
	Guests []string
}

// StateOpen matches every unfinished state in a CommandFilter.
const StateOpen = "open"

// CommandRequest submits a background command.
type CommandRequest struct {
	Kind string          `json:"kind"`
	Args json.RawMessage `json:"args"`
	// Host that runs the command. By default the command type selects a suitable host, or else this one.
	Executor string `json:"executor,omitempty"`
	// Seconds until the command is reported as overdue, at most 30 days. Expiry does not stop the command.
	Timeout int64 `json:"timeout,omitempty"`
	// Action when the executor loses its connection to the origin or its daemon stops, one of "continue", "cancel".
	// The default is to continue. The client's own connection has no effect.
	OnDisconnect string `json:"on_disconnect,omitempty"`
	// For one plan of several: the guests of the earlier plans, which placement counts as running on their hosts.
	Assume []PlannedGuest `json:"assume,omitempty"`
	// For a plan: if the command needs its guest to be stopped first, describe it as if that had happened, and say so in a note.
	// By default the plan is refused, as the command is.
	AssumeStopped bool `json:"assume_stopped,omitempty"`
	// IdempotencyKey is set by the server from HeaderIdempotencyKey and the caller's user ID.
	IdempotencyKey string `json:"-"`
	// Cause is set by the server for a preview, from the caller's credentials.
	Cause string `json:"-"`
}

// HeaderIdempotencyKey makes a submission safe to repeat.
const HeaderIdempotencyKey = "Idempotency-Key"

// CancelRequest cancels a running command.
type CancelRequest struct {
	Why string `json:"why,omitempty"` // reason, recorded in the journal
}

// ResolveRequest sets the outcome of a command that virtlvm could not determine.
type ResolveRequest struct {
	As  string `json:"as"`  // one of "completed", "failed"
	Why string `json:"why"` // reason, recorded in the journal
}

// CommandSummary counts the background commands that are still open.
type CommandSummary struct {
	Running    int `json:"running"`    // submitted or in progress
	Unresolved int `json:"unresolved"` // being reconciled
	Skipped    int `json:"skipped"`    // must be resolved by an operator
	Unsent     int `json:"unsent"`     // ended, but not yet acknowledged by the other host
}

// PeerPlan requests a dry run.
type PeerPlan struct {
	Kind  string          `json:"kind"`
	Args  json.RawMessage `json:"args"`
	Cause string          `json:"cause,omitempty"` // initiator; absent means not root
	// Confidential is that of PeerCommand.
	Confidential map[string]string `json:"confidential,omitempty"`
	// Batch is the token of the previews that may share a survey. A release before 0.6.0 ignores it.
	Batch string `json:"batch,omitempty"`
	// AssumeStopped is that of CommandRequest. Release 0.6.0 ignores it.
	AssumeStopped bool `json:"assume_stopped,omitempty"`
}

// PeerCommand is the complete command, which the origin includes in every request. Repeating it is safe.
type PeerCommand struct {
	Sequence     int64           `json:"sequence"`
	Kind         string          `json:"kind"`
	Args         json.RawMessage `json:"args"`
	Cause        string          `json:"cause"`   // initiator
	Created      time.Time       `json:"created"` // by the origin's clock
	Timeout      int64           `json:"timeout"` // seconds from now; 0 selects the default
	OnDisconnect string          `json:"on_disconnect"`
	Cancelled    string          `json:"cancelled,omitempty"` // reason for cancellation, if requested
	// Waits promises that the origin leaves recovery to the executor as long as the executor is alive.
	Waits bool `json:"waits,omitempty"`
	// Confidential contains the values of the redacted arguments. Only the first request has them.
	Confidential map[string]string `json:"confidential,omitempty"`
	// Age is the time since Created by the origin's clock, in seconds, rounded up.
	Age int64 `json:"age,omitempty"`
}

// PeerReport is the executor's record of a command.
type PeerReport struct {
	ID       int64           `json:"id"`
	State    string          `json:"state"`
	Why      string          `json:"why,omitempty"`
	Plan     json.RawMessage `json:"plan,omitempty"`
	Targets  []PeerTarget    `json:"targets"`
	Backend  bool            `json:"backend,omitempty"` // it runs outside of the daemon
	Deadline int64           `json:"deadline"`          // seconds from now; below 0: passed
	Progress *Progress       `json:"progress,omitempty"`
	Final    bool            `json:"final"` // the command has ended and the remaining fields are valid
	Answer   json.RawMessage `json:"answer,omitempty"`
	Error    string          `json:"error,omitempty"`
	Outcome  string          `json:"outcome,omitempty"`
	Warnings []Warning       `json:"warnings"`
	// Summary and Remedies are those of Command. Release 0.6.0 neither sends nor reads them.
	Summary  []string `json:"summary,omitempty"`
	Remedies []Remedy `json:"remedies,omitempty"`
}

// PeerTarget is a target; see model.Target.
type PeerTarget struct {
	VGUUID string `json:"vg_uuid"`
	LVUUID string `json:"lv_uuid"`
	Name   string `json:"name"`
	Shared bool   `json:"shared,omitempty"`
}

// PeerAck confirms that the origin has received the result.
type PeerAck struct {
	Sequence int64 `json:"sequence"`
	// Found is "completed" or "failed" if the origin or an operator determined the outcome instead of the executor.
	Found string `json:"found,omitempty"`
	Why   string `json:"why,omitempty"`
}

// PeerCommandNotice prompts the origin to poll these commands. It may be lost.
type PeerCommandNotice struct {
	Sequences []int64 `json:"sequences"`
}

// PeerCommandNoticeAnswer lists the commands that the origin is no longer waiting for.
type PeerCommandNoticeAnswer struct {
	Gone  []int64 `json:"gone"`  // unknown to the origin, or ended and acknowledged
	Ended []int64 `json:"ended"` // ended on the origin, or being reconciled there
}
