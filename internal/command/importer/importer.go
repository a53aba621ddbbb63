// Package importer implements volume.import, which copies a disk image from a file or block device to a new volume.
package importer

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
)

// Kinds returns the command types of this package by name.
func Kinds(d deps.Deps) map[string]command.Kind {
	return map[string]command.Kind{api.KindVolumeImport: deps.Typed(volumeImport{d})}
}

type volumeImport struct{ deps.Deps }

// Place implements deps.Command. The path is meaningful only on the host that was asked.
func (volumeImport) Place(context.Context, api.ImportArgs) (string, error) { return "", nil }

// Start implements deps.Command.
func (k volumeImport) Start(ctx context.Context, c command.Command, p plan) error {
	w := activation.Work{Key: c.Key}
	for _, t := range p.Templates {
		v, err := k.Engine.Acquire(ctx, w, t.Volume, model.RoleBacking)
		if err = cmp.Or(err, deps.Unreplaced(v, t.ID), deps.CheckCurrent(v)); err != nil {
			return err
		}
	}
	dst, err := k.CreateCopy(ctx, w, p.Volume, p.ToFormat, p.Need, p.Extent)
	if err == nil && p.ToFormat == deps.FormatQcow2 && !p.Bytewise {
		err = k.Images.Create(ctx, deps.Device(p.Volume), qemuimg.ImageSpec{Size: p.Size, Options: p.Options})
	}
	if err != nil {
		return err
	}
	return k.Jobs.Start(ctx, job.Job{ID: c.Key, Description: "virtlvm: import to " + p.Volume, Steps: p.steps(dst)})
}

// Look implements deps.Command.
func (k volumeImport) Look(ctx context.Context, c command.Command, p plan) (command.Status, error) {
	s, r := deps.JobStatus(ctx, k.Jobs, c.Key)
	if s.Where != command.Running {
		return s, nil
	}
	s.Progress.Total, s.Progress.Phase = p.Size, phase(r.Step)
	if out, _, err := k.Jobs.Output(c.Key); err == nil {
		s.Progress.Done = p.Size / 1000 * deps.StepProgress(out)
	}
	return s, nil
}

// Cancel implements deps.Command.
func (k volumeImport) Cancel(ctx context.Context, c command.Command, _ plan) error {
	return k.Jobs.Stop(ctx, c.Key)
}

func (p plan) success() string {
	return fmt.Sprintf("imported %s to %s, verified%s", p.Source, p.Volume, p.Note)
}
func (p plan) failure() string { return fmt.Sprintf("cannot import %s to %s", p.Source, p.Volume) }

// Finish implements deps.Command. It does not access the source, whose server may be gone.
func (k volumeImport) Finish(ctx context.Context, c command.Command, p plan, s command.Status) (command.Verdict, error) {
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	w := activation.Work{Key: c.Key}
	var reason string
	if !r.OK() {
		reason = deps.FailureReason(k.Jobs, c, r, s.Began)
	} else if reason, err = k.CommitCopy(ctx, w, p.Volume, p.Tags); err != nil {
		return command.Verdict{}, err
	} else if reason == "" {
		return k.Conclude(ctx, c.Key, deps.Done("%s", p.success()))
	}
	note, err := k.AbandonCopy(ctx, w, p.Volume)
	if err != nil {
		return command.Verdict{}, err
	}
	return k.Conclude(ctx, c.Key, deps.NotDone("%s: %s%s", p.failure(), reason, note))
}

// Investigate implements deps.Command.
func (k volumeImport) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p plan
	if err := deps.DecodePlanOrArgs(c, &p, &p.ImportArgs); err != nil {
		return command.Verdict{}, err
	}
	return k.InvestigateCopy(ctx, c, p.Volume, p.success(), p.failure())
}

// Result implements deps.Command.
func (k volumeImport) Result(ctx context.Context, _ command.Command, p plan) any {
	v, _ := k.Engine.Lookup(ctx, p.Volume) // the result then lacks the UUID
	if p.ToFormat == deps.FormatRaw {
		p.Size = deps.RoundUp(p.Size, p.Extent)
	}
	return deps.VolumeResult(p.Volume, v, p.ToFormat, p.Size)
}
