package clone

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job"
	"virtlvm/internal/command/job/step"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/engine/activation"
)

// Start implements deps.Command. It creates all volumes and starts one job for all copies.
func (k guestClone) Start(ctx context.Context, c command.Command, p plan) error {
	w := activation.Work{Key: c.Key}
	disks, err := k.acquireSources(ctx, w, p)
	if err != nil {
		return err
	}
	job := job.Job{ID: c.Key, Description: "virtlvm: clone a guest as " + p.UUID}
	for _, d := range disks {
		v, err := k.createVolume(ctx, w, d)
		if err != nil {
			return err
		}
		job.Steps = append(job.Steps, d.steps(v)...)
	}
	if len(job.Steps) == 0 {
		return nil
	}
	return k.Jobs.Start(ctx, job)
}

func (k guestClone) createVolume(ctx context.Context, w activation.Work, d disk) (model.Volume, error) {
	extent, _, err := k.Engine.ExtentSize(ctx, deps.VGOf(d.To))
	if err != nil {
		return model.Volume{}, err
	}
	if d.File != nil {
		return k.CreatePadded(ctx, w, d.To, deps.RoundUp(d.Need, extent), d.Virtual)
	}
	return k.CreateCopy(ctx, w, d.To, d.Format, d.Need, extent)
}

func (d disk) steps(to model.Volume) [][]string {
	if d.Overlay {
		return nil
	}
	steps := deps.CopySteps(d.Copy, cmp.Or(d.head, d.Virtual), to.Size, deps.HostDevice)
	if d.File != nil {
		steps = slices.Insert(step.WithFiles(steps, *d.File), 0, step.CheckStep(imagefile.Image{File: *d.File, Format: d.content.Image.Format}))
	}
	return steps
}

// acquireSources acquires the source volumes and their chains, and plans the disks again under these locks.
func (k guestClone) acquireSources(ctx context.Context, w activation.Work, p plan) ([]disk, error) {
	for _, d := range p.Disks {
		if d.File != nil {
			continue
		}
		if _, err := k.Engine.Acquire(ctx, w, d.From, d.Copy.Role()); err != nil {
			return nil, err
		}
	}
	src, err := k.plannedSource(p)
	if err != nil {
		return nil, err
	}
	now := plan{CloneArgs: p.CloneArgs}
	if _, err := k.planDisks(ctx, &now, src.Domain); err != nil {
		return nil, err
	}
	if !slices.EqualFunc(p.Disks, now.Disks, func(a, b disk) bool {
		return a.ClonedDisk == b.ClonedDisk && a.Virtual == b.Virtual && a.Copy.CopyArgs == b.Copy.CopyArgs &&
			a.Copy.SourceID == b.Copy.SourceID && slices.Equal(a.Copy.Tags, b.Copy.Tags)
	}) {
		return nil, changed("a disk of guest " + p.Guest)
	}
	for _, d := range now.Disks {
		if err := k.AcquireLayers(ctx, w, d.content.Backing); err != nil {
			return nil, err
		}
	}
	return now.Disks, nil
}

// Look implements deps.Command. It reports the progress of the current disk.
func (k guestClone) Look(ctx context.Context, c command.Command, p plan) (command.Status, error) {
	if len(p.copies()) == 0 {
		return command.Status{Where: command.Ended}, nil
	}
	s, r := deps.JobStatus(ctx, k.Jobs, c.Key)
	for _, d := range p.copies() {
		last := len(d.steps(model.Volume{}))
		if r.Step > last {
			r.Step -= last
			continue
		}
		s.Progress.Total, s.Progress.Phase = d.Virtual, "copying "+d.Target
		if r.Step == last {
			s.Progress.Phase = "comparing " + d.Target
		}
		break
	}
	if out, _, err := k.Jobs.Output(c.Key); err == nil {
		s.Progress.Done = s.Progress.Total / 1000 * deps.StepProgress(out)
	}
	return s, nil
}

// Cancel implements deps.Command.
func (k guestClone) Cancel(ctx context.Context, c command.Command, _ plan) error {
	return k.Jobs.Stop(ctx, c.Key)
}
