package imageimport

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// Template plans a thin volume that is a copy of a template, or an overlay on it if linked is set. A size other than 0
// enlarges the disk.
func (k Planner) Template(ctx context.Context, from model.Volume, volume string, size int64, linked bool) (Plan, error) {
	if err := managedlv.CheckTemplate(from); err != nil {
		return Plan{}, err
	}
	p := thinPlan(volume, size)
	p.Source = from.Name()
	p.Empty = linked
	content, err := k.addTemplates(ctx, &p, from, "")
	if err != nil {
		return p, err
	}
	if !linked {
		p.Options = content.Image.Header.Options
		err = k.planSpace(ctx, &p, content.VirtualSize(), imagefile.Description{})
		return p, err
	}
	if err := deps.DepthsOf(k.Deps).CheckOverlay(ctx, from.Name(), len(content.Layers())); err != nil {
		return p, err
	}
	p.Tags = append(p.Tags, model.TagBacking+from.ID.LV)
	if err := p.setSize(content.VirtualSize()); err != nil {
		return p, err
	}
	err = k.planEmpty(ctx, &p)
	return p, err
}

// Blank plans a thin volume that reads as zeros.
func (k Planner) Blank(ctx context.Context, volume string, size int64) (Plan, error) {
	p := thinPlan(volume, size)
	p.Empty = true
	err := k.planEmpty(ctx, &p)
	return p, err
}

func thinPlan(volume string, size int64) Plan {
	return Plan{
		ImportArgs: api.ImportArgs{Volume: volume, ToFormat: storage.Qcow2, Thin: true},
		Size:       size, Tags: []string{model.TagFormat + storage.Qcow2},
	}
}

func (k Planner) planEmpty(ctx context.Context, p *Plan) (err error) {
	p.Tags = copyplan.WithThin(p.Tags, p.Size)
	p.Need, err = k.Sizer().ThinSize(ctx, managedlv.VGOf(p.Volume), p.Size, copyplan.EmptySize(p.emptyImage()))
	return err
}

func (p Plan) emptyImage() qemuimg.ImageSpec {
	spec := qemuimg.ImageSpec{Size: p.Size}
	if len(p.Below) > 0 { // without subclusters, so that any host can flatten it while the guest runs
		spec.Backing = p.Below[0].Path
		spec.BackingFormat = p.Below[0].Format
		return spec
	}
	if len(p.Templates) > 0 {
		return spec.Over(managedlv.Device(p.Templates[0].Volume), p.Templates[0].Format)
	}
	return spec
}
