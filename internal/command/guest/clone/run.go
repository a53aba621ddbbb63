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
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/engine/activation"
)

func (k guestClone) Product(c command.Command, p plan) newvolumes.Product {
	out := newvolumes.Product{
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
		out.Outputs = append(out.Outputs, dest.NewVolume(k.Deps, activation.Owner{Key: c.Key}, d.To, tags...))
		out.Notes.Add("%s is %s (%s)", d.Target, d.To, d.method())
	}
	out.ClaimName(p.Name)
	for _, i := range p.Interfaces {
		if !i.Remove {
			out.Notes.Add("it is connected to %s%s", i.Network, i.Segment())
		}
	}
	out.Notes.Add("%s", p.Seed.Note())
	if len(p.Shared) > 0 {
		out.Notes.Add("shareable disks that both guests write: %s", strings.Join(p.Shared, ", "))
	}
	if len(p.NotInherited) > 0 {
		out.Notes.Add("%s", membership.NotInherited(p.NotInherited))
	}
	return out
}

func (k guestClone) Prepare(ctx context.Context, w activation.Owner, p plan, outputs []dest.Dest) ([]job.Step, error) {
	disks, err := k.acquireSources(ctx, w, p)
	if err != nil {
		return nil, err
	}
	var copies []step.Disk
	for i, d := range disks {
		to, err := k.createVolume(ctx, p, d, outputs[i])
		if err != nil {
			return nil, err
		}
		if !d.needsJob() {
			continue
		}
		steps, err := k.copySteps(ctx, d, to)
		if err != nil {
			return nil, err
		}
		copies = append(copies, step.Disk{Name: d.To, Steps: steps})
	}
	return step.SideBySide(p.Bandwidth, copies...), nil
}

// needsJob is false for a volume that the daemon writes itself.
func (d disk) needsJob() bool { return !d.Overlay && !d.Reseed }

// createVolume writes a changed seed at once, because the confidential arguments are not available later.
func (k guestClone) createVolume(ctx context.Context, p plan, d disk, out dest.Dest) (dest.Target, error) {
	spec := dest.Spec{Format: d.Format, Size: d.Need}
	if d.File != nil {
		spec.Copied = d.Virtual
	}
	to, err := out.Create(ctx, spec)
	if err != nil {
		return to, err
	}
	if d.Seed && p.Seed != nil {
		return to, k.writeChangedSeed(ctx, p, d)
	}
	return to, nil
}

func (k guestClone) copySteps(ctx context.Context, d disk, to dest.Target) ([]job.Step, error) {
	var steps []job.Step
	source := dest.Image{Deps: k.Deps, Volume: d.content.Volume, Qcow2: d.Copy.KeepsImage}
	if d.File != nil {
		source.File = *d.File
		steps = append(steps, job.Step{Argv: step.CheckStep(imagefile.Image{File: *d.File, Format: d.content.Image.Format})})
	}
	filling, err := to.FillFrom(ctx, source, d.Copy.Copy(), cmp.Or(d.head, d.Virtual))
	return append(steps, filling...), err
}

// acquireSources acquires the source volumes and their chains, and plans the disks again under these locks.
func (k guestClone) acquireSources(ctx context.Context, w activation.Owner, p plan) ([]disk, error) {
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
	for i := range min(len(p.Disks), len(now.Disks)) {
		if p.Disks[i].To != now.Disks[i].To {
			return nil, changed("the use of the volume name " + p.Disks[i].To)
		}
	}
	if !slices.EqualFunc(p.Disks, now.Disks, isSameCopy) {
		return nil, changed("a disk of guest " + p.Guest)
	}
	for _, d := range now.Disks {
		if err := k.Sources().AcquireLayers(ctx, w, d.content.Backing); err != nil {
			return nil, err
		}
	}
	return now.Disks, nil
}

func isSameCopy(a, b disk) bool {
	hasSameSource := a.Copy.SourceID == b.Copy.SourceID && a.Copy.CopyArgs == b.Copy.CopyArgs
	hasSameResult := a.ClonedDisk == b.ClonedDisk && a.Virtual == b.Virtual && slices.Equal(a.Copy.Tags, b.Copy.Tags)
	return hasSameSource && hasSameResult
}

func (k guestClone) Result(_ context.Context, c command.Command, p plan) any {
	r := api.CloneResult{
		Guest: p.Name, UUID: p.UUID, Host: c.Executor, Registered: k.Registry.Registered(p.UUID), NotInherited: p.NotInherited,
	}
	for _, d := range p.Disks {
		r.Disks = append(r.Disks, d.ClonedDisk)
	}
	return r
}
