package clone

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/produce"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/engine/activation"
)

func (k guestClone) Product(c command.Command, p plan) produce.Product {
	out := produce.Product{
		Action:  fmt.Sprintf("clone guest %s as %s", p.Guest, p.Name),
		Success: fmt.Sprintf("guest %s is defined on %s as a clone of %s", p.Name, c.Executor, p.Guest),
		NoJob:   !p.copies(),
		Next:    p.followUp().Requests(),
	}
	if p.Snapshot != "" {
		out.Success += fmt.Sprintf(" at snapshot %q", p.Snapshot)
	}
	for _, d := range p.Disks {
		tags := model.WithDisk(d.Copy.Tags, model.NewDisk(p.UUID, d.To))
		out.Outputs = append(out.Outputs, dest.NewVolume(k.Deps, activation.Work{Key: c.Key}, d.To, tags...))
		out.Success += fmt.Sprintf("; %s is %s (%s)", d.Target, d.To, d.method())
	}
	for _, i := range p.Interfaces {
		if !i.Remove {
			out.Success += "; it is connected to " + i.Network + i.Segment()
		}
	}
	out.Success += p.Seed.Note()
	if len(p.Shared) > 0 {
		out.Success += "; shareable disks that both guests write: " + strings.Join(p.Shared, ", ")
	}
	if len(p.NotInherited) > 0 {
		out.Success += "; " + membership.NotInherited(p.NotInherited)
	}
	return out
}

func (k guestClone) Prepare(ctx context.Context, w activation.Work, p plan, outputs []dest.Dest) ([]job.Step, error) {
	disks, err := k.acquireSources(ctx, w, p)
	if err != nil {
		return nil, err
	}
	var copies []step.Disk
	for i, d := range disks {
		spec := dest.Spec{Format: d.Format, Size: d.Need}
		if d.File != nil {
			spec.Copied = d.Virtual
		}
		to, err := outputs[i].Create(ctx, spec)
		if err != nil {
			return nil, err
		}
		if d.Seed && p.Seed != nil { // the confidential arguments are not available later
			if err := k.writeChangedSeed(ctx, p, d); err != nil {
				return nil, err
			}
		}
		if d.Overlay || d.Reseed {
			continue
		}

		var steps []job.Step
		source := dest.Image{Deps: k.Deps, Volume: d.content.Volume, Qcow2: d.Copy.KeepsImage}
		if d.File != nil {
			source.File = *d.File
			steps = append(steps, job.Step{Argv: step.CheckStep(imagefile.Image{File: *d.File, Format: d.content.Image.Format})})
		}
		filling, err := to.FillFrom(ctx, source, d.Copy.Copy(), cmp.Or(d.head, d.Virtual))
		if err != nil {
			return nil, err
		}
		copies = append(copies, step.Disk{Name: d.To, Steps: append(steps, filling...)})
	}
	return step.SideBySide(p.Bandwidth, copies...), nil
}

// acquireSources acquires the source volumes and their chains, and plans the disks again under these locks.
func (k guestClone) acquireSources(ctx context.Context, w activation.Work, p plan) ([]disk, error) {
	if p.Snapshot != "" {
		src, err := k.plannedSource(ctx, p)
		if err != nil {
			return nil, err
		}
		w = src.work(w.Key)
	}
	for _, d := range p.Disks {
		if !d.locksSource() {
			continue
		}
		if _, err := k.Engine.Acquire(ctx, w, d.From, d.Copy.Role()); err != nil {
			return nil, err
		}
	}
	src, err := k.plannedSource(ctx, p)
	if err != nil {
		return nil, err
	}
	now := plan{CloneArgs: p.CloneArgs, Seed: p.Seed}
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

func (k guestClone) Result(_ context.Context, c command.Command, p plan) any {
	r := api.CloneResult{Guest: p.Name, UUID: p.UUID, Host: c.Executor, Registered: k.Registered(p.UUID), NotInherited: p.NotInherited}
	for _, d := range p.Disks {
		r.Disks = append(r.Disks, d.ClonedDisk)
	}
	return r
}
