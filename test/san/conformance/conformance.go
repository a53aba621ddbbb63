// Package conformance compares the fake SAN with real hosts. Its own test runs the commands of steps.txt on the fake,
// and the end-to-end tests run them on real hosts, against the same expected output.
//
// It needs two hosts named kvm-a and kvm-b (see Options.Hosts), with sanlock host IDs 1 and 2 and those names as
// our_host_name. Both must have started the lockspace of a sanlock VG vg_san with 200 MiB free. It creates and removes
// the volumes conf1, conf2 and so on, and ignores all others.
package conformance

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

//go:embed steps.txt
var stepsText string

//go:embed faults.txt
var faultsText string

// Shell runs a command line on a host as root, with LC_ALL=C, LVM_SUPPRESS_FD_WARNINGS=1 and an empty stdin. err is set
// only if the command could not be run, not for a non-zero exit code.
type Shell interface {
	Run(ctx context.Context, host, commandLine string) (stdout, stderr string, exit int, err error)
}

// Opener is a Shell with its own way to open devices. With any other Shell, a background process opens them, which
// needs a POSIX shell.
type Opener interface {
	Open(ctx context.Context, host, volume string) error
	Close(ctx context.Context, host, volume string) error
}

// Options configures Run.
type Options struct {
	// Hosts are the real names of kvm-a and kvm-b, if they differ.
	Hosts [2]string
	// Skip omits the sections that need a feature: "thin", "snapshot" or "lvm31".
	Skip []string
	// Log is called before each step. It may be nil.
	Log func(line string)
	// After is called after each step, with the real name of its host. It may be nil.
	After func(host string)
}

// Outcome is the normalized output and exit code of a command.
type Outcome struct {
	Exit           int
	Stdout, Stderr []string // lines
}

// Result is one compared step.
type Result struct {
	Line      int // in steps.txt
	Host, Cmd string
	Want, Got Outcome
}

// OK reports whether the step had the expected outcome.
func (r Result) OK() bool { return r.Want.String() == r.Got.String() }

// String is the outcome in the form of steps.txt.
func (o Outcome) String() string {
	var b strings.Builder
	if o.Exit != 0 {
		fmt.Fprintf(&b, "exit %d\n", o.Exit)
	}
	for _, l := range o.Stdout {
		fmt.Fprintf(&b, "1|%s\n", l)
	}
	for _, l := range o.Stderr {
		fmt.Fprintf(&b, "2|%s\n", l)
	}
	return b.String()
}

// Transcript is the result of all compared steps, in order.
type Transcript []Result

// Diff describes the steps with an unexpected outcome, or returns "".
func (t Transcript) Diff() string {
	var b strings.Builder
	for _, r := range t {
		if !r.OK() {
			fmt.Fprintf(&b, "line %d: %s$ %s\n--- expected\n%s+++ got\n%s\n", r.Line, r.Host, r.Cmd, r.Want, r.Got)
		}
	}
	return b.String()
}

// String is the transcript in the form of steps.txt.
func (t Transcript) String() string {
	var b strings.Builder
	for _, r := range t {
		fmt.Fprintf(&b, "%s$ %s\n%s\n", r.Host, r.Cmd, r.Got)
	}
	return b.String()
}

// Run runs the steps. It removes the volumes of an earlier run first, and its own at the end, also after an error.
func Run(ctx context.Context, sh Shell, o Options) (Transcript, error) {
	return runSteps(ctx, sh, o, stepsText)
}

// RunFaults is Run for faults.txt.
func RunFaults(ctx context.Context, sh Shell, o Options) (Transcript, error) {
	return runSteps(ctx, sh, o, faultsText)
}

func runSteps(ctx context.Context, sh Shell, o Options, text string) (t Transcript, err error) {
	steps, err := parseSteps(text)
	if err != nil {
		return nil, err
	}
	r := &runner{sh: sh, opt: o, norm: newNormalizer()}
	for i, def := range []string{"kvm-a", "kvm-b"} {
		if o.Hosts[i] == "" {
			r.opt.Hosts[i] = def
		}
	}
	if err := r.clean(ctx); err != nil {
		return nil, err
	}
	defer func() {
		if cleanErr := r.clean(context.WithoutCancel(ctx)); err == nil {
			err = cleanErr
		}
	}()
	for _, s := range steps {
		if slices.ContainsFunc(s.needs, func(f string) bool { return slices.Contains(o.Skip, f) }) {
			continue
		}
		if err := r.step(ctx, s); err != nil {
			return r.done, fmt.Errorf("line %d: %w", s.line, err)
		}
		if o.After != nil {
			o.After(r.real(s.host))
		}
	}
	return r.done, nil
}
