package model

import (
	"slices"
	"time"
)

// CommandState is the state of a row in the journal.
type CommandState string

// States of a command. The origin is the daemon that received the request, and the executor the one that runs it;
// a local command has one row for both. A step (one LVM command) uses only STARTED to INTERRUPTED.
const (
	StateCreated    CommandState = "CREATED"    // origin: submitted, no result yet
	StateStarted    CommandState = "STARTED"    // executor: accepted, intent written, nothing has run yet
	StateProcessing CommandState = "PROCESSING" // executor: runs inside the daemon; a step: its program runs
	// StateBackend: runs outside the daemon, as a job of libvirt or a transient unit
	// of systemd. Written before the backend starts.
	StateBackend CommandState = "PROCESSING_IN_BACKEND"

	StateCompleted   CommandState = "COMPLETED"   // done and verified
	StateFailed      CommandState = "FAILED"      // partial changes were reverted or reported
	StateTimedOut    CommandState = "TIMED_OUT"   // no answer in time: unknown until observed
	StateInterrupted CommandState = "INTERRUPTED" // the daemon or the host stopped while it ran: unknown
	// StateDangled: the daemon was restarted, or the deadline passed, while a backend ran.
	StateDangled CommandState = "DANGLED_IN_BACKEND"

	StateReconciling     CommandState = "RECONCILING"       // the result is being determined
	StateReconciled      CommandState = "RECONCILED"        // result determined; it succeeded unless it has an error
	StateReconcileFailed CommandState = "RECONCILE_FAILED"  // observation failed; will be retried
	StateReconcileRetry  CommandState = "RECONCILE_RETRY"   // observation was inconclusive; will be retried
	StateReconcileSkip   CommandState = "RECONCILE_SKIPPED" // must be resolved manually
)

// transitions must match the journal's trigger in sql/migrations.
var transitions = map[CommandState][]CommandState{
	StateCreated:         {StateCompleted, StateFailed, StateTimedOut, StateInterrupted},
	StateStarted:         {StateProcessing, StateBackend, StateFailed, StateInterrupted},
	StateProcessing:      {StateCompleted, StateFailed, StateTimedOut, StateInterrupted},
	StateBackend:         {StateCompleted, StateFailed, StateDangled},
	StateDangled:         {StateBackend, StateCompleted, StateFailed, StateInterrupted},
	StateTimedOut:        {StateCompleted, StateFailed, StateReconciling},
	StateInterrupted:     {StateCompleted, StateFailed, StateReconciling},
	StateReconciling:     {StateReconciled, StateReconcileFailed, StateReconcileRetry},
	StateReconcileFailed: {StateReconciling, StateReconcileSkip},
	StateReconcileRetry:  {StateReconciling, StateReconcileSkip},
	StateReconcileSkip:   {StateCompleted, StateFailed},
}

// CommandStates lists every state.
func CommandStates() []CommandState {
	return []CommandState{
		StateCreated, StateStarted, StateProcessing, StateBackend, StateCompleted, StateFailed, StateTimedOut, StateInterrupted,
		StateDangled, StateReconciling, StateReconciled, StateReconcileFailed, StateReconcileRetry, StateReconcileSkip,
	}
}

// CanBecome reports whether a command may go from s to next.
func (s CommandState) CanBecome(next CommandState) bool {
	return slices.Contains(transitions[s], next)
}

// Final reports whether the command has finished with a known result.
func (s CommandState) Final() bool {
	return s == StateCompleted || s == StateFailed || s == StateReconciled
}

// Known reports whether s is a valid state.
func (s CommandState) Known() bool { return slices.Contains(CommandStates(), s) }

// Side is a host's role in a command.
type Side string

// Sides.
const (
	SideStep     Side = "step"     // one LVM command, run for a hook call, an operator or reconciliation
	SideLocal    Side = "local"    // submitted and run here
	SideOrigin   Side = "origin"   // submitted here, run elsewhere
	SideExecutor Side = "executor" // submitted elsewhere, run here
)

// Runs reports whether the command is carried out on this host.
func (s Side) Runs() bool { return s == SideLocal || s == SideExecutor }

// Target is a volume or guest that a command operates on.
type Target struct {
	// Volume: uuids of VG and LV. A guest has its uuid in LV and none in VG.
	Volume VolumeID
	Name   string // "vg/lv", or the guest's name
	Shared bool   // it is only read: other commands may do so as well
	// Queued lets a command be accepted behind others of its type, and start when they have ended. Its type must apply the
	// request to what it finds then, not to what its plan has read. It is not stored.
	Queued bool `json:"-"`
}

// Progress is a sample of a command's progress. The zero value means unknown.
type Progress struct {
	Done  int64  `json:"done"`            // bytes
	Total int64  `json:"total,omitempty"` // bytes; 0 if unknown
	Speed int64  `json:"speed,omitempty"` // bytes per second; 0 if unknown
	Phase string `json:"phase,omitempty"` // current activity, such as "verifying"
	Left  int64  `json:"left,omitempty"`  // estimated seconds to the end of the phase; 0 if unknown
	// At is the time of the sample, and Moved that of the last change of Done or Phase. Their difference reveals a
	// stall.
	At    time.Time `json:"at,omitzero"`
	Moved time.Time `json:"moved,omitzero"`
}

// Disconnect is the policy for a running command when its origin is lost or the daemon stops.
type Disconnect string

// Values of --on-disconnect.
const (
	DisconnectContinue Disconnect = "continue" // the command continues and its result is kept
	DisconnectCancel   Disconnect = "cancel"   // its backend is cancelled
)

// PhaseStalled + directory is the phase of a job whose file system does not respond.
const PhaseStalled = "waiting for the file system of "
