package imageimport

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// Prepare acquires the templates, creates the volume, and returns the steps that fill and verify it. A volume without a
// source and an overlay on a template need none.
func (k Planner) Prepare(ctx context.Context, w activation.Owner, p Plan, out dest.Dest) ([]job.Step, error) {
	if err := k.acquireTemplates(ctx, w, p); err != nil {
		return nil, err
	}
	to, err := k.createVolume(ctx, w, p, out)
	if err != nil {
		return nil, err
	}

	var files []hostfile.File
	for _, image := range p.Images {
		files = append(files, image.Files()...)
	}
	if len(p.Below) > 0 {
		checks := job.Steps("checking the source", step.CheckStep(p.Images...), step.UnchangedStep(files...))
		return checks, k.Images.Create(ctx, to.Path(), p.emptyImage())
	}
	if p.Empty {
		return nil, k.Images.Create(ctx, to.Path(), p.emptyImage())
	}
	cp, size := p.copy()
	if len(files) == 0 {
		return append(job.Steps("", step.SameStep(to.Volume)), to.Fill(cp, size)...), nil
	}
	return slices.Concat(
		job.Steps("checking the source", step.CheckStep(p.Images...), step.SameStep(to.Volume)),
		to.Fill(cp, size, files...),
		job.Steps("", step.UnchangedStep(files...)),
	), nil
}

func (k Planner) acquireTemplates(ctx context.Context, w activation.Owner, p Plan) error {
	for _, t := range p.Templates {
		v, err := managedlv.AcquirePlanned(ctx, k.Engine, w, t.Volume, t.ID, model.RoleBacking)
		if err != nil {
			return err
		}
		if err := managedlv.CheckCurrent(v); err != nil {
			return err
		}
	}
	return nil
}

// createVolume gives an overlay the tag of its backing volume from the start, so that a deletion of that volume sees it.
func (k Planner) createVolume(ctx context.Context, w activation.Owner, p Plan, out dest.Dest) (dest.Target, error) {
	spec := dest.Spec{Format: p.ToFormat, Size: p.Need}
	backing, isOverlay := model.Volume{Tags: p.Tags}.HasTagOf(model.TagBacking)
	if isOverlay {
		spec.Tags = []string{model.TagBacking + backing}
	}
	to, err := out.Create(ctx, spec)
	if err != nil || !isOverlay {
		return to, err
	}

	for _, t := range p.Templates {
		if managedlv.VGOf(t.Volume) == to.Volume.VG {
			continue
		}
		if err := k.Locking().ConfirmReference(ctx, w, t.Volume, t.ID); err != nil {
			return to, err
		}
	}
	return to, nil
}

// copy describes the source with its whole chain, and returns the number of bytes to copy.
func (p Plan) copy() (qemuimg.Copy, int64) {
	if p.Bytewise {
		file := p.Images[0].File
		p.Images = []imagefile.Image{{File: file, Format: storage.Raw}}
		p.Templates = nil
		p.ToFormat = storage.Raw
		p.Size = copyplan.RoundUp(file.Size, copyplan.Sector)
	}
	var chain qemuimg.Node
	for _, t := range slices.Backward(p.Templates) {
		n := qemuimg.Node{"driver": t.Format, "file": qemuimg.Node{"filename": managedlv.Device(t.Volume), "cache.direct": true}}
		if t.Format == storage.Qcow2 {
			n["backing"] = chain
		}
		chain = n
	}
	for _, image := range slices.Backward(p.Images) {
		chain = image.Node(chain)
	}
	return qemuimg.Copy{
		From: qemuimg.Image{Name: qemuimg.JSONName(chain), Format: p.SourceFormat()}, To: qemuimg.Image{Format: p.ToFormat},
		Bandwidth: p.Bandwidth, Options: p.Options,
	}, p.Size
}
