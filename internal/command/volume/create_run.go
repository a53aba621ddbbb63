package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Start implements deps.Command: Finish does it all.
func (volumeCreate) Start(context.Context, command.Command, createPlan) error { return nil }

func (k volumeCreate) Status(ctx context.Context, c command.Command, p createPlan) (command.Status, error) {
	return k.Zeroer().ZeroingStatus(ctx, c.Key, 0, p.Room), nil
}

// create runs the remaining steps.
func (k volumeCreate) create(ctx context.Context, c command.Command, p createPlan) error {
	w := activation.Work{Key: c.Key}
	var tags []string
	if p.Format != deps.FormatRaw {
		tags = append(tags, model.TagFormat+p.Format)
	}
	if p.Backing != "" {
		below, err := k.takeBelow(ctx, w, &p)
		if err != nil {
			return err
		}
		tags = append(tags, model.TagBacking+below.ID.LV)
	}
	if p.Thin {
		tags = deps.WithThin(tags, deps.RoundUp(p.Size, deps.Sector))
	}
	if p.Owner != "" {
		disk := model.NewDisk(p.Owner, c.Key)
		disk.Label = p.Label
		tags = append(tags, disk.Tag())
	}
	if p.Room == 0 {
		vg, _, err := deps.SplitName(p.Volume)
		if err != nil {
			return err
		}
		extent, _, err := k.Engine.ExtentSize(ctx, vg)
		if err != nil {
			return err
		}
		if p.Room, err = k.room(ctx, p, extent); err != nil {
			return err
		}
	}
	v, err := k.Engine.Create(ctx, w, p.Volume, p.Room, tags...)
	if err != nil {
		return err
	}
	if p.Format == deps.FormatQcow2 {
		err = k.format(ctx, p)
	} else if k.Zeroer().WantsZeros(v, p.Zeroing) {
		err = k.Zeroer().ZeroTail(ctx, c, v, 0, func() error { return nil })
	}
	if err != nil {
		return err
	}
	return k.Engine.Retag(ctx, w, v, nil, []string{model.TagIncomplete + w.Key})
}

// takeBelow acquires the template and its backing chain in shared mode. The size defaults to that of the template.
func (k volumeCreate) takeBelow(ctx context.Context, w activation.Work, p *createPlan) (model.Volume, error) {
	below, err := k.Engine.Acquire(ctx, w, p.Backing, model.RoleBacking)
	if err != nil {
		return below, err
	}
	content, err := k.describeTemplate(ctx, p, below)
	if err != nil {
		return below, err
	}
	size := content.VirtualSize()
	switch {
	case p.Size == 0:
		p.Size = size
	case p.Size < size:
		return model.Volume{}, deps.BadRequest("%s cannot be smaller than its template %s (%s requested, %s required)", p.Volume, p.Backing, api.FormatSize(p.Size), api.FormatSize(size))
	}
	return below, k.AcquireLayers(ctx, w, content.Backing)
}

// format creates the qcow2 image and verifies its header.
func (k volumeCreate) format(ctx context.Context, p createPlan) error {
	virtual := deps.RoundUp(p.Size, deps.Sector)
	spec := qemuimg.ImageSpec{Size: virtual}
	if p.Backing != "" {
		spec.Backing, spec.BackingFormat = deps.Device(p.Backing), p.BackingFormat
	}
	if err := k.Images.Create(ctx, deps.Device(p.Volume), spec); err != nil {
		return err
	}
	h, err := k.Images.Inspect(ctx, domain.Source{Path: deps.Device(p.Volume), Format: p.Format})
	if err != nil {
		return api.NewError(api.KindInternal, api.OneLine(err.Error()))
	}
	if h.Size != virtual || (h.Backing != nil) != (p.Backing != "") {
		return api.Errorf(api.KindInternal, "the image that qemu-img created on %s has the wrong size (%d bytes instead of %d) or the wrong backing image", p.Volume, h.Size, virtual)
	}
	return nil
}
