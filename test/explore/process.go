package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// testVariables shorten or alter tests, as do all that begin with E2E_ except E2E_TMP.
const testVariables = "MAKEFLAGS PROFILE SUITE MODULAR SHAPES POINTS STEPS SEED SEQUENCES REPLAY QUIET GUESTS UPDATE " +
	"TESTFLAGS SIMFLAGS SCHEDULES HA_SCHEDULES KIND VARIANTS FUZZ FUZZTIME"

func altersTests(assignment string) bool {
	name, _, _ := strings.Cut(assignment, "=")
	if strings.HasPrefix(name, "E2E_") {
		return name != "E2E_TMP"
	}
	return slices.Contains(strings.Fields(testVariables), name)
}

// command prepares a program that is terminated with all its children when ctx ends.
func command(ctx context.Context, argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = slices.DeleteFunc(os.Environ(), altersTests)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 3 * time.Minute // for the removal of hosts
	return cmd
}

func output(ctx context.Context, argv ...string) (string, error) {
	var stderr strings.Builder
	cmd := command(ctx, argv...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("cannot run '%s': %w\n%s%s", strings.Join(argv, " "), err, out, stderr.String())
	}
	return string(out), nil
}

// lineWriter calls a function for each complete line.
type lineWriter struct {
	handle func(line string) error
	rest   string
}

func (w *lineWriter) Write(data []byte) (int, error) {
	w.rest += string(data)
	for {
		line, rest, complete := strings.Cut(w.rest, "\n")
		if !complete {
			return len(data), nil
		}
		w.rest = rest
		if err := w.handle(line); err != nil {
			return 0, err
		}
	}
}
