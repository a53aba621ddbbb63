package step

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/hostfile"
)

type withFiles struct {
	Files []hostfile.File `json:"files"`
	Argv  []string        `json:"argv"`
}

// exitError passes on the exit code of a program that has printed its own message.
type exitError int

func (e exitError) Error() string { return fmt.Sprint("exit code ", int(e)) }

// WithFiles wraps each step that contains the Ref of a file, so that its program can open that file.
func WithFiles(steps []job.Step, files ...hostfile.File) []job.Step {
	steps = slices.Clone(steps)
	for i, s := range steps {
		line := strings.Join(s.Argv, " ")
		if used := slices.DeleteFunc(slices.Clone(files), func(f hostfile.File) bool { return !f.ByName && !strings.Contains(line, f.Ref()) }); len(used) > 0 {
			steps[i].Argv = commandLine("files", &withFiles{used, s.Argv})
		}
	}
	return steps
}

func (s *withFiles) run(ctx context.Context, h Host) error {
	if len(s.Argv) == 0 {
		return errors.New("the step names no program")
	}
	code, err := h.Files.Run(ctx, s.Files, s.Argv, h.Stdout, h.Stderr)
	if code != 0 {
		return exitError(code)
	}
	return err
}
