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
		if used := filesIn(s.Argv, files); len(used) > 0 {
			steps[i].Argv = commandLine("files", &withFiles{used, s.Argv})
		}
	}
	return steps
}

// filesIn returns those of the files that a program may have to open.
func filesIn(argv []string, files []hostfile.File) []hostfile.File {
	line := strings.Join(argv, " ")
	return slices.DeleteFunc(slices.Clone(files), func(f hostfile.File) bool { return !f.ByName && !strings.Contains(line, f.Ref()) })
}

func (s *withFiles) run(ctx context.Context, h Host) error { return h.runProgram(ctx, s.Files, s.Argv) }

func (h Host) runProgram(ctx context.Context, files []hostfile.File, argv []string) error {
	if len(argv) == 0 {
		return errors.New("the step names no program")
	}
	code, err := h.Files.Run(ctx, files, argv, h.Stdout, h.Stderr)
	if code != 0 {
		return exitError(code)
	}
	return err
}
