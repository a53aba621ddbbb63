package step

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
func WithFiles(steps [][]string, files ...hostfile.File) [][]string {
	steps = slices.Clone(steps)
	for i, argv := range steps {
		line := strings.Join(argv, " ")
		if used := slices.DeleteFunc(slices.Clone(files), func(f hostfile.File) bool { return !f.ByName && !strings.Contains(line, f.Ref()) }); len(used) > 0 {
			steps[i] = commandLine("files", &withFiles{used, argv})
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
