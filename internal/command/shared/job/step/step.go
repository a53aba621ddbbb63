// Package step implements the steps of jobs for which no external program exists. A job runs them in its
// transient unit as "virtlvmd -job-step NAME JSON".
//
// The daemon that writes a command line, the binary that runs it and the daemon that reads its output can belong to
// different releases. Step names, JSON fields, standard output and exit codes must therefore remain compatible.
package step

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/guestfs"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/apparmor"
	"virtlvm/internal/libvirt/rpc"
)

// Flag is the first argument of virtlvmd when it runs a step. It is a flag because a release without this mode rejects
// unknown flags, but would ignore a subcommand and start a second daemon.
const Flag = "-job-step"

// Exit codes. As in a shell, a step that signal N stops exits with exitSignal+N.
const (
	exitFailure = 1
	exitUsage   = 2
	exitSignal  = 128
)

// Host is the environment in which a step runs.
type Host struct {
	Libvirt Libvirt
	Secrets backupdir.Secrets
	Devices Devices
	Files   *hostfile.FS
	// Sleep returns early if the context is cancelled.
	Sleep          func(context.Context, time.Duration) bool
	Stdout, Stderr io.Writer
	// HasLibguestfs is nil on a simulated host.
	HasLibguestfs func() bool
	// HasNBD reports whether qemu-nbd and libnbd are installed. It is nil on a simulated host.
	HasNBD func() bool
}

type step interface {
	run(context.Context, Host) error
}

func commandLine(name string, s step) []string {
	args, _ := json.Marshal(s) // steps contain only strings, integers and booleans
	return []string{job.Self, Flag, name, string(args)}
}

func parse(args []string) (step, error) {
	if len(args) != 2 {
		return nil, errors.New("expected a name and a JSON argument")
	}
	s, ok := map[string]step{
		"backup": &backup{}, "zero": &zero{}, "key": &withKey{}, "same": &same{}, "files": &withFiles{}, "check": &checkImages{}, "unchanged": &unchanged{},
		"guest-backup": &GuestBackup{}, "verify-backups": &verifyBackups{}, "prune-backups": &pruneBackups{}, "restore-backup": &RestoreBackup{},
		"test-backup": &BootBackup{}, "manifest": &checkManifest{}, "v2v": &convertGuest{}, "flatten": &flatten{}, "unpack": &Unpack{},
		"copy-backups": &CopyBackups{}, "verify-copies": &VerifyCopies{}, "browse-backup": &BrowseBackup{}, "read-files": &readFiles{},
		"copy-image": &copyImage{}, "compare-image": &compareImage{}, "convert-disk": &convertDisk{}, "compare-disk": &compareDisk{},
		"side-by-side": &lanes{}, "remove-copies": &removeCopies{},
	}[args[0]]
	if !ok {
		return nil, fmt.Errorf("unknown name %q", args[0])
	}
	dec := json.NewDecoder(strings.NewReader(args[1]))
	dec.DisallowUnknownFields()
	return s, dec.Decode(s)
}

// Main runs a step on the local host and returns its exit code. args are the arguments after Flag.
func Main(args []string) int {
	files := &hostfile.FS{}
	profiles := apparmor.Profiles{Runner: files.Runner(), Resolve: files.Resolve}
	return Host{
		// The backup step sets the deadline of each call.
		Libvirt: rpc.New(rpc.Options{Dir: "/run/libvirt", Timeout: math.MaxInt64, Profiles: profiles}),
		Secrets: rpc.New(rpc.Options{Dir: "/run/libvirt", Timeout: time.Minute}),
		Devices: BlockDevices("/sys"), Files: files, Sleep: wait.Sleep, Stdout: os.Stdout, Stderr: os.Stderr,
		HasLibguestfs: guestfs.Installed, HasNBD: NBDInstalled,
	}.Run(untilSignal(), args)
}

// Run runs a step and returns its exit code. Cancelling ctx stops the step cleanly.
func (h Host) Run(ctx context.Context, args []string) int {
	s, err := parse(args)
	if err != nil {
		h.log(fmt.Errorf("invalid job step: %w; restart virtlvmd and repeat the command", err))
		return exitUsage
	}
	ctx = api.WithWarnings(ctx, func(w api.Warning) { h.log(errors.New("warning: " + w.Message)) })
	return h.exitCode(ctx, s.run(ctx, h))
}

// exitCode also prints the error of a step, unless a program has done so.
func (h Host) exitCode(ctx context.Context, err error) int {
	if err == nil {
		return 0
	}
	if code, ok := errors.AsType[exitError](err); ok {
		return int(code)
	}
	if !errors.Is(err, context.Canceled) {
		h.log(err)
		return exitFailure
	}
	stop := signalError{syscall.SIGTERM}
	errors.As(context.Cause(ctx), &stop)
	return exitSignal + int(stop.Signal)
}

// report writes a line for the daemon. A lost line is safe: the daemon then assumes less progress.
func (h Host) report(line any) { _, _ = fmt.Fprintln(h.Stdout, line) }

func (h Host) log(err error) { _, _ = fmt.Fprintln(h.Stderr, err) }

type signalError struct{ syscall.Signal }

func (e signalError) Error() string { return e.String() }

// untilSignal returns a context that the first stop signal cancels. Later signals do not interrupt the cleanup.
// SIGHUP counts as SIGTERM, as it does in job.sh.
func untilSignal() context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT)
	go func() {
		stop := syscall.SIGTERM
		if <-signals == syscall.SIGINT {
			stop = syscall.SIGINT
		}
		cancel(signalError{stop})
	}()
	return ctx
}
