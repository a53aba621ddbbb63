// Package importer implements volume.import, which copies a disk image from a file or block device to a new volume.
package importer

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/dest"
	"virtlvm/internal/command/job"
	"virtlvm/internal/command/job/step"
	"virtlvm/internal/command/produce"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
)

// Kinds returns the command types of this package by name.
func Kinds(d deps.Deps) map[string]command.Kind {
	return map[string]command.Kind{api.KindVolumeImport: produce.Kind(d, volumeImport{d})}
}

type volumeImport struct{ deps.Deps }

// Place implements produce.Producer. The path is meaningful only on the host that was asked.
func (volumeImport) Place(context.Context, api.ImportArgs) (string, error) { return "", nil }

// Product implements produce.Producer.
func (k volumeImport) Product(c command.Command, p plan) produce.Product {
	return produce.Product{
		Outputs: []dest.Dest{dest.NewVolume(k.Deps, activation.Work{Key: c.Key}, p.Volume, p.Tags...)},
		Action:  fmt.Sprintf("import %s to %s", p.Source, p.Volume),
		Success: fmt.Sprintf("imported %s to %s, verified%s", p.Source, p.Volume, p.Note),
	}
}

// Prepare implements produce.Producer.
func (k volumeImport) Prepare(ctx context.Context, w activation.Work, p plan, outputs []dest.Dest) ([]job.Step, error) {
	for _, t := range p.Templates {
		v, err := k.Engine.Acquire(ctx, w, t.Volume, model.RoleBacking)
		if err = cmp.Or(err, deps.Unreplaced(v, t.ID), deps.CheckCurrent(v)); err != nil {
			return nil, err
		}
	}
	spec := dest.Spec{Format: p.ToFormat, Size: p.Need}
	if backing, found := (model.Volume{Tags: p.Tags}).HasTagOf(model.TagBacking); found {
		spec.Tags = []string{model.TagBacking + backing} // from the start, so that a deletion of that volume sees it
	}
	to, err := outputs[0].Create(ctx, spec)
	var files []hostfile.File
	for _, image := range p.Images {
		files = append(files, image.Files()...)
	}
	cp, size := p.copy()
	return slices.Concat(
		job.Steps("checking the source", step.CheckStep(p.Images...), step.SameStep(to.Volume)),
		to.Fill(cp, size, files...),
		job.Steps("", step.UnchangedStep(files...)),
	), err
}

// copy describes the source with its whole chain, and returns the number of bytes to copy.
func (p plan) copy() (qemuimg.Copy, int64) {
	if p.Bytewise {
		file := p.Images[0].File
		p.Images, p.Templates = []imagefile.Image{{File: file, Format: deps.FormatRaw}}, nil
		p.ToFormat, p.Size = deps.FormatRaw, deps.RoundUp(file.Size, deps.Sector)
	}
	var chain qemuimg.Node
	for _, t := range slices.Backward(p.Templates) {
		n := qemuimg.Node{"driver": t.Format, "file": qemuimg.Node{"filename": deps.Device(t.Volume), "cache.direct": true}}
		if t.Format == deps.FormatQcow2 {
			n["backing"] = chain
		}
		chain = n
	}
	for _, image := range slices.Backward(p.Images) {
		chain = image.Node(chain)
	}
	return qemuimg.Copy{
		From: qemuimg.Image{Name: qemuimg.JSONName(chain), Format: p.Images[0].Format}, To: qemuimg.Image{Format: p.ToFormat},
		Bandwidth: p.Bandwidth, Options: p.Options,
	}, p.Size
}

// Result implements produce.Producer.
func (k volumeImport) Result(ctx context.Context, _ command.Command, p plan) any {
	v, _ := k.Engine.Lookup(ctx, p.Volume) // the result then lacks the UUID
	if p.ToFormat == deps.FormatRaw {
		p.Size = deps.RoundUp(p.Size, p.Extent)
	}
	return deps.VolumeResult(p.Volume, v, p.ToFormat, p.Size)
}
