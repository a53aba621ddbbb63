// Package dest creates, commits and discards what a command writes: a new volume, an overwritten volume or a file.
//
// A destination is marked as incomplete before anything is written, so that no guest starts from a partial copy. Its
// state is in LV tags or file names, never in memory, and every call can be repeated after a crash.
package dest

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// Dest is the destination of one command.
type Dest interface {
	// String returns "vg/lv", or the path of a file.
	String() string
	// Create makes the destination ready to be written, and marks it as incomplete.
	Create(ctx context.Context, s Spec) (Target, error)
	// State returns what any host can observe. The volume is zero unless it exists.
	State(ctx context.Context) (State, model.Volume, error)
	// Commit makes a verified copy usable. lost is the reason if that has become impossible.
	Commit(ctx context.Context) (lost string, err error)
	// Discard undoes Create after a failure. The note says what remains, or is empty.
	Discard(ctx context.Context) (note api.Text, err error)
}

// State is the state of a destination.
type State int

// States of a destination.
const (
	Absent     State = iota // it does not exist, or is not the command's
	Incomplete              // created, but not committed
	Complete                // committed
	Foreign                 // another command has since started to write it
	Unknown                 // the shared storage holds no evidence
)

// Spec describes the space that a copy needs. Sizes are in bytes.
type Spec struct {
	Format string
	// Size is the minimum size of a volume. It is rounded up to whole extents.
	Size int64
	// Copied is the number of bytes that a bytewise copy overwrites; for a raw disk, Size by default. The space just
	// behind them is zeroed, because a guest or a qcow2 cluster can reach into it.
	Copied int64
	// Tags are set on a new volume from the start.
	Tags []string
}

// Target is a destination that has been created.
type Target struct {
	Volume model.Volume  // zero for a file
	File   hostfile.File // zero for a volume
	image  qemuimg.Image
}

// Path returns the name by which a program of the job opens the target; see step.WithFiles.
func (t Target) Path() string { return t.image.Name }

// Fill returns the steps that copy size bytes from a source to the target, and verify them. files are those that the
// source's name refers to.
func (t Target) Fill(c qemuimg.Copy, size int64, files ...hostfile.File) []job.Step {
	c.To.Name = t.image.Name
	c.To.Direct = t.image.Direct
	c.Create = t.File.Path != ""

	var steps []job.Step
	switch {
	case c.Create:
	case c.To.Format == storage.Qcow2:
		steps = job.Steps("", c.Format(size))
		c.Empty = true // otherwise qemu-img writes tables for all empty space
	case t.Volume.Size != size:
		c.Size = size
	}
	return append(steps, step.CopySteps(c, size, append(files, t.File)...)...)
}

// VolumeTarget returns the Target for an active volume.
func VolumeTarget(v model.Volume) Target {
	return Target{Volume: v, image: qemuimg.Image{Name: "/dev/" + v.Name(), Direct: true}}
}
