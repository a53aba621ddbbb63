package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// `virtlvm run` is two processes. The child requests the volumes for itself and then becomes the program, so the
// program never runs without them. The parent only waits for the release, and may be killed at any time.
// childVariable marks the child.
const childVariable = "VIRTLVM_RUN_CHILD"

// Exit codes as in a shell.
const (
	exitCannotExecute = 126
	exitNoProgram     = 127
	exitSignalBase    = 128
)

func (p *program) runCommand() *cli.Command {
	command := spec{
		name:    "run",
		args:    "[VOLUME...]",
		summary: "Run a program with volumes activated",
		text: "Locks and activates the volumes, or the disks of a stopped guest, with their backing chains, and releases them " +
			"when COMMAND exits. They stay locked if virtlvm is killed or the daemon restarts. Backing images and " +
			"templates are locked in shared mode. No guest can start from the volumes, unless COMMAND itself starts it.\n\n" +
			"A thin volume grows as COMMAND writes to it.\n\n" +
			"The exit status is that of COMMAND, 126 if it cannot be executed, or 127 if it is not found.",
		example: "virtlvm run --guest vm1 -- virsh snapshot-create-as vm1 before-upgrade",
		flags: []cli.Flag{
			valueFlag("guest", "Hold all volumes of `GUEST`", ""),
			boolFlag("shared", "Acquire shared locks; COMMAND must only read"),
			formatFlag("format", "volumes that no tag or guest declares", "raw"),
		},
		local:    true,
		verbatim: true,
		run:      runHolding,
	}.command()
	command.UsageText += programSynopsis
	return command
}

func runHolding(c *cli.Context, args []string) error {
	end := slices.Index(args, "--")
	switch {
	case end < 0 || end == len(args)-1:
		return misuse(c, "missing command after --")
	case end == 0 && c.String("guest") == "":
		return misuse(c, "specify --guest or at least one volume")
	case os.Getenv(childVariable) != "":
		return holdAndExec(c, args[:end], args[end+1:])
	}
	child := &exec.Cmd{
		Path: "/proc/self/exe", Args: os.Args, Env: append(os.Environ(), childVariable+"=1"),
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
	}
	status, err := runInForeground(child)
	if err != nil {
		return fmt.Errorf("cannot run %s: %w", args[end+1], err)
	}
	awaitRelease(c, child.Process.Pid)
	return exitLike(status)
}

// holdAndExec returns only on failure.
func holdAndExec(c *cli.Context, volumes, argv []string) error {
	path, err := exec.LookPath(argv[0])
	if err != nil {
		return cannotExecute(argv[0], errors.Unwrap(err))
	}
	// The arguments may contain passwords and are not sent.
	req := api.ProcessHoldRequest{Program: filepath.Base(path), Guest: c.String("guest"), Shared: c.Bool("shared"), Format: c.String("format")}
	for _, text := range volumes {
		name, err := resolveVolume(c, text)
		if err != nil {
			return err
		}
		req.Volumes = append(req.Volumes, name)
	}
	held, err := ask(c, slow, func(d *client.Client, ctx context.Context) (api.Command, error) { return d.HoldForProcess(ctx, req) })
	signal.Reset() // from here on, a signal must not be lost
	if err := cmp.Or(err, c.Err()); err != nil {
		return err
	}
	_, warnings := api.SplitWarnings(held.Outcome, nil)
	for _, w := range warnings {
		fmt.Fprintln(os.Stderr, "warning:", w.Message)
	}
	if err := os.Unsetenv(childVariable); err != nil {
		return err
	}
	return cannotExecute(argv[0], syscall.Exec(path, argv, os.Environ()))
}

func cannotExecute(name string, err error) error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return exitStatus{exitNoProgram, notFound("cannot run %s: %v", name, err)}
	}
	return exitStatus{exitCannotExecute, usageError("cannot run %s: %v", name, err)}
}

// awaitRelease lets the next command of a script find the volumes free. If the request fails, the daemon still notices
// the exit by itself.
func awaitRelease(c *cli.Context, pid int) {
	var stop func()
	c.Context, stop = signal.NotifyContext(context.WithoutCancel(c.Context), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	//nolint:errcheck // the daemon also notices the exit by itself
	result, _ := ask(c, slow, func(d *client.Client, ctx context.Context) (api.ProcessRelease, error) {
		return d.ReleaseProcess(ctx, pid)
	})
	for _, text := range result.Remaining {
		_, _ = fmt.Fprintf(c.App.ErrWriter, "virtlvm: %s\n", line(text))
	}
}
