package step

import (
	"context"

	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
)

const (
	phaseCopying   = "copying"
	phaseVerifying = "verifying"
)

// diskCopy copies what a guest reads from a disk, or compares it. qemu-img would do either one extent at a time, and an extent
// of an aged image is one cluster. So both read through qemu-nbd if the host has that and libnbd, which are optional.
type diskCopy struct {
	Copy  qemuimg.Copy    `json:"copy"`
	Files []hostfile.File `json:"files,omitempty"` // that its names refer to
}

type (
	convertDisk struct{ diskCopy }
	compareDisk struct{ diskCopy }
)

func newDiskCopy(c qemuimg.Copy, files []hostfile.File) diskCopy {
	return diskCopy{c, filesIn(c.Convert(), files)}
}

// CopySteps returns the steps that copy a disk of the given size, and verify the copy. files are those that its names refer to.
func CopySteps(c qemuimg.Copy, bytes int64, files ...hostfile.File) []job.Step {
	steps := []job.Step{{Argv: c.Convert(), Phase: phaseCopying, Bytes: bytes}}
	if c.NeedsExport() {
		steps[0].Argv = commandLine("convert-disk", convertDisk{newDiskCopy(c, files)})
	} else {
		steps = WithFiles(steps, files...)
	}
	return append(steps, CompareStep(c, bytes, files...))
}

// CompareStep returns the step that fails unless a guest would read the same data from both sides of a copy.
func CompareStep(c qemuimg.Copy, bytes int64, files ...hostfile.File) job.Step {
	return job.Step{Argv: commandLine("compare-disk", compareDisk{newDiskCopy(c, files)}), Phase: phaseVerifying, Bytes: bytes}
}

func (s convertDisk) run(ctx context.Context, h Host) error {
	if !h.canExport() {
		return h.runProgram(ctx, s.Files, s.Copy.Convert())
	}
	return h.export(ctx, s.Copy.From, s.Files, func(socket string) error {
		argv := s.Copy.FromExport(socket).Convert()
		return h.runProgram(ctx, filesIn(argv, s.Files), argv)
	})
}

func (s compareDisk) run(ctx context.Context, h Host) error {
	if !h.canExport() {
		return h.runProgram(ctx, s.Files, s.Copy.Compare())
	}
	var reported int
	progress := func(done float64) {
		if percent := int(100 * done); percent > reported {
			reported = percent
			qemuimg.Report(h.Stdout, done)
		}
	}
	defer h.report("") // ends the percentages
	return h.connect(ctx, s.Copy.From, s.Files, func(source *nbd.Conn) error {
		return h.connect(ctx, s.Copy.Written(), s.Files, func(duplicate *nbd.Conn) error {
			return nbd.Compare(source, duplicate, progress)
		})
	})
}
