// Package job runs jobs in transient systemd units, so that they survive a restart or crash of
// the daemon and their results can be read afterwards.
//
// A job consists of the unit virtlvm-job-ID.service and the directory DIR/ID, which outlives it:
//
//	job.json  the definition and boot ID; written before the job starts
//	job.sh    runs the steps in order
//	ready/    removed by job.sh, so that it runs at most once; renaming it to revoked/ prevents the start
//	repeat    removing it prevents a further attempt at a step
//	lock      held (flock) while job.sh or any of its children is alive
//	step      number of the most recently started step
//	out, err  output of the steps; files, so that the job does not depend on a reader
//	end       the exit record with code and time; written last
//
// The state of a job comes from its exit record, its lock and systemd, in that order. The directory
// distinguishes an unloaded unit from one that never existed, and the boot ID reveals a reboot.
package job

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"time"

	"virtlvm/internal/base/model"
)

// Self is the program name with which a step runs the executable of this process.
const Self = "virtlvmd"

// Job is work to be done once.
type Job struct {
	// ID is never reused. It consists of up to 80 letters, digits, dots and hyphens.
	ID          string
	Description string // of the unit
	// Steps run in order, each only if the previous one succeeded.
	Steps []Step
}

// State is the execution state of a job.
type State string

// States of a job.
const (
	Running State = "running" // or about to run
	Exited  State = "exited"  // the exit status is known
	Gone    State = "gone"    // not running and no exit record; see Why
)

// Why is the reason that a job is Gone.
type Why string

// Reasons.
const (
	NeverRan Why = "never ran"                         // no step was started
	Rebooted Why = "the host rebooted"                 // it ran, and the host went down
	Lost     Why = "terminated without an exit record" // killed before it wrote an exit record
	Missing  Why = "no record of the job exists"       // no directory or unit: never created, or already collected
)

// Report is the observed status of a job.
type Report struct {
	State State
	Why   Why // with Gone
	// Code is the exit code of the last step, 128+N after signal N, or -1 if the job itself was killed.
	// It is valid in state Exited.
	Code int
	// Step is the most recently started step, counted from 1, or 0 if none has started.
	Step  int
	Began time.Time // of the job
	Ended time.Time // zero if unknown
	// Progress is known only while the job runs.
	Progress model.Progress
	// Note is systemd's description of an exit that left no record.
	Note string
}

// OK reports whether every step has exited with 0.
func (r Report) OK() bool { return r.State == Exited && r.Code == 0 }

// String formats the report for messages, such as "exit code 1" or "running".
func (r Report) String() string {
	switch {
	case r.State == Running:
		return "running"
	case r.State == Gone:
		return string(r.Why)
	case r.Note != "":
		return r.Note
	case r.Code > 128:
		return "terminated by signal " + syscall.Signal(r.Code-128).String()
	}
	return fmt.Sprintf("exit code %d", r.Code)
}

// Unit describes a transient unit to start.
type Unit struct {
	Name        string
	Description string
	Argv        []string // the program with its path
	Env         []string
}

// UnitState is the service manager's status of a unit.
type UnitState struct {
	Loaded  bool // the unit exists
	Running bool // or starting, or stopping
	// Code and Signal describe how the main process exited. Code is -1 after a signal.
	Code   int
	Signal syscall.Signal
	Ended  time.Time
	Result string // as reported by systemd, such as "oom-kill"
}

// Units is the service manager of the host.
type Units interface {
	// Start starts a unit. It succeeds if the unit already exists.
	Start(context.Context, Unit) error
	State(ctx context.Context, name string) (UnitState, error)
	// Stop requests a stop without waiting. A missing unit is not an error.
	Stop(ctx context.Context, name string) error
	// Forget unloads a finished unit. A missing unit is not an error.
	Forget(ctx context.Context, name string) error
}

// UnitName is the name of a job's unit.
func UnitName(id string) string { return "virtlvm-job-" + id + ".service" }

// checkID verifies that a job ID is safe in file and unit names.
func checkID(id string) error {
	for i := range len(id) {
		c := id[i]
		plain := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
		if !plain && (i == 0 || c != '-' && c != '.') {
			return fmt.Errorf("invalid job ID %q", id)
		}
	}
	if id == "" || len(id) > 80 {
		return fmt.Errorf("invalid job ID %q", id)
	}
	return nil
}

// checkSteps rejects steps that cannot be written to a shell script.
func checkSteps(steps [][]string) error {
	if len(steps) == 0 {
		return fmt.Errorf("the job has no steps")
	}
	for _, argv := range steps {
		if len(argv) == 0 || argv[0] == "" || strings.ContainsAny(argv[0], "/= \t\n'\"") {
			return fmt.Errorf("step %q must start with a program name without a path", argv)
		}
		for _, word := range argv {
			if strings.ContainsRune(word, 0) {
				return fmt.Errorf("step %q contains a NUL byte", argv)
			}
		}
	}
	return nil
}
