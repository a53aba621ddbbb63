package step

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/sidebyside"
)

// maxArgument is Linux's limit for one argument of a program, in bytes.
const maxArgument = 128 << 10

// Disk is the work for one disk of several.
type Disk struct {
	Name  string // of its destination, for the message of a failure
	Steps []job.Step
}

// lane is a number of steps for one disk, which run in order.
type lane struct {
	Name  string     `json:"name"`
	Steps [][]string `json:"steps"`
	Bytes int64      `json:"bytes"`
}

// lanes is the step that runs them side by side.
type lanes []lane

// SideBySide returns steps that do the work of several disks: first all copies side by side, and then all verifications. The
// steps of each disk keep their order. Disks that have nothing to copy, or that must be decompressed, come first and in sequence.
//
// bandwidth is the limit that each copy has, or 0. One copy alone reaches it, so they then take turns, and together stay within it.
func SideBySide(bandwidth int64, disks ...Disk) (steps []job.Step) {
	var copies, verifications []Disk
	for _, disk := range disks {
		copying := slices.IndexFunc(disk.Steps, func(s job.Step) bool { return s.Phase == phaseCopying })
		if copying < 0 {
			steps = append(steps, disk.Steps...)
			continue
		}
		copies = append(copies, Disk{disk.Name, disk.Steps[:copying+1]})
		verifications = append(verifications, Disk{disk.Name, disk.Steps[copying+1:]})
	}
	if len(copies) == 1 {
		return slices.Concat(steps, copies[0].Steps, verifications[0].Steps)
	}

	if bandwidth > 0 {
		for _, disk := range copies {
			steps = append(steps, together(phaseCopying, disk)...)
		}
	} else {
		steps = append(steps, together(phaseCopying, copies...)...)
	}
	return append(steps, together(phaseVerifying, verifications...)...)
}

// together returns one step for all disks, unless its command line would be too long.
func together(phase string, disks ...Disk) []job.Step {
	if len(disks) == 0 {
		return nil
	}
	var all lanes
	var total int64
	for _, disk := range disks {
		l := lane{Name: disk.Name}
		for _, s := range disk.Steps {
			l.Steps = append(l.Steps, s.Argv)
			l.Bytes += s.Bytes
		}
		all = append(all, l)
		total += l.Bytes
	}

	argv := commandLine("side-by-side", all)
	if len(argv[len(argv)-1]) < maxArgument {
		return []job.Step{{Argv: argv, Phase: phase, Bytes: total}}
	}
	if len(disks) == 1 {
		return disks[0].Steps
	}
	half := len(disks) / 2
	return append(together(phase, disks[:half]...), together(phase, disks[half:]...)...)
}

// run prints the messages of the lane that has failed last, where the daemon looks for the reason. It drops those of the
// lanes that this has stopped.
func (s lanes) run(ctx context.Context, h Host) error {
	warnings := make([]string, len(s))
	var tasks []sidebyside.Task
	for i, l := range s {
		run := func(ctx context.Context, progress io.Writer) (err error) {
			warnings[i], err = l.run(ctx, h, progress)
			return err
		}
		tasks = append(tasks, sidebyside.Task{Bytes: l.Bytes, Run: run})
	}
	err := sidebyside.Run(ctx, h.Stdout, sidebyside.Width, tasks)
	fmt.Fprint(h.Stderr, strings.Join(warnings, ""))
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	if failure, ok := errors.AsType[laneError](err); ok {
		fmt.Fprintln(h.Stderr, failure.messages)
		return failure.code
	}
	return err
}

// laneError is the failure of a step in a lane.
type laneError struct {
	code     exitError
	messages string
}

func (e laneError) Error() string { return e.messages }

// run returns what the steps have printed to standard error, if they succeed.
func (l lane) run(ctx context.Context, h Host, progress io.Writer) (warnings string, _ error) {
	for _, argv := range l.Steps {
		if err := ctx.Err(); err != nil {
			return "", err
		}
		var stdout, stderr strings.Builder
		h.Stdout = io.MultiWriter(progress, &stdout)
		h.Stderr = &stderr
		if code := h.runLine(ctx, argv); code != 0 { // qemu-img compare prints its result to standard output
			return "", laneError{exitError(code), l.named(qemuimg.WithoutProgress(stdout.String()) + "\n" + stderr.String())}
		}
		warnings += stderr.String()
	}
	return warnings, nil
}

// named puts the name of the disk before the last line of its messages, which becomes the reason of the failure.
func (l lane) named(messages string) string {
	messages = strings.TrimSpace(messages)
	last := strings.LastIndexAny(messages, "\r\n") + 1
	return fmt.Sprintf("%sthe copy to %s failed: %s", messages[:last], l.Name, cmp.Or(messages[last:], "it gave no reason"))
}

// runLine runs a command line of a job, and returns its exit code. A step of this package runs in this process.
func (h Host) runLine(ctx context.Context, argv []string) int {
	if len(argv) > 2 && argv[0] == job.Self {
		return h.Run(ctx, argv[2:])
	}
	return h.exitCode(ctx, h.runProgram(ctx, nil, argv))
}
