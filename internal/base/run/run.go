// Package run executes all external programs, with an exact argv, the C locale, output to files and
// typed errors. At the deadline it sends SIGTERM and waits.
package run

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// Cmd is one run of an external program.
type Cmd struct {
	Name string   // program name, looked up in the Runner's directories
	Args []string // without the name
	// InstalledIn replaces the Runner's directories for a vendor's program. It never comes from a request.
	InstalledIn string
	// LVMSettings, in the syntax of lvm.conf, join those of ImpliedArgs, because LVM accepts only one --config.
	LVMSettings string
	// LVMCondition is the selection of an activation, and joins ImpliedArgs. Without a match, LVM does nothing and exits with 0.
	LVMCondition string
	// Timeout bounds the run; after it the program gets SIGTERM. 0: DefaultTimeout.
	Timeout time.Duration
	// OnStart is called once the process exists, with its pid and its start time in
	// clock ticks since boot. May be nil.
	OnStart func(pid int, start uint64)
	// Err, if set, marks the command as invalid, for example because LVM would parse a volume name as
	// an option. Run returns it without running anything.
	Err error
}

// DefaultTimeout applies to a Cmd without one.
const DefaultTimeout = 60 * time.Second

// Argv is the command line as it is journalled.
func (c Cmd) Argv() []string { return append([]string{c.Name}, c.Args...) }

// Result is a program's output and exit status. The output is complete unless the program was still
// running when Run returned.
type Result struct {
	Stdout, Stderr []byte
	ExitCode       int // -1 when it did not exit by itself
	Duration       time.Duration
}

// Runner runs programs. Run returns a nil error only for exit code 0; otherwise
// *NotFoundError, *ExitError, *TimeoutError or *IncompleteVGError, with Result filled as far as known.
//
// Cancelling ctx before the start prevents it; afterwards the program runs to its end:
// an LVM command that is killed half-way leaves metadata and devices out of step.
type Runner interface {
	Run(ctx context.Context, cmd Cmd) (Result, error)
}

// ExitError is a program that ended with a non-zero code or by a signal.
type ExitError struct {
	Argv     []string
	ExitCode int
	Stderr   string
}

func (e *ExitError) Error() string {
	return fmt.Sprintf("%s: exit code %d: %s", Brief(e.Argv), e.ExitCode, LastLine(e.Stderr))
}

// NotFoundError is a program that is not installed or cannot be executed.
type NotFoundError struct {
	Name string
	Err  error
}

func (e *NotFoundError) Error() string { return fmt.Sprintf("cannot run %s: %v", e.Name, e.Err) }

// Unwrap returns the cause.
func (e *NotFoundError) Unwrap() error { return e.Err }

// TimeoutError is a program that was still running after its deadline and SIGTERM.
// What it did or will do is unknown: observe once Done is closed.
type TimeoutError struct {
	Argv []string
	PID  int
	// Done is closed when the process exits. It is already closed if that happened within the grace
	// period.
	Done <-chan struct{}
}

func (e *TimeoutError) Error() string {
	return fmt.Sprintf("%s (pid %d) timed out", Brief(e.Argv), e.PID)
}

// LastLine returns the last line of a program's output that is not blank.
func LastLine(s string) string {
	s = strings.TrimSpace(s)
	return strings.TrimSpace(s[strings.LastIndexByte(s, '\n')+1:])
}
