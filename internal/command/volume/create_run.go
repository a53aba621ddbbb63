package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// create runs the steps that remain up to the commit point. It returns deps.ErrZeroing while a job zeroes the volume.
func (k volumeCreate) create(ctx context.Context, cmd command.Command, plan createPlan) error {
	work := activation.Owner{Key: cmd.Key}
	var template model.Volume
	var err error
	if plan.Backing != "" {
		template, err = k.acquireTemplate(ctx, work, &plan)
		if err != nil {
			return err
		}
	}
	tags := plan.tags(cmd.Key, template)

	if plan.Room == 0 {
		plan.Room, err = k.unplannedRoom(ctx, plan)
		if err != nil {
			return err
		}
	}
	volume, err := k.Engine.Create(ctx, work, plan.Volume, plan.Room, tags...)
	if err != nil {
		return err
	}

	if err := k.initialize(ctx, cmd, plan, volume); err != nil {
		return err
	}
	return k.Engine.Retag(ctx, work, volume, nil, []string{model.TagIncomplete + work.Key})
}

// acquireTemplate acquires the template and its backing chain in shared mode. It completes the plan with the format of
// the template, and with its size if none was requested.
func (k volumeCreate) acquireTemplate(ctx context.Context, work activation.Owner, plan *createPlan) (model.Volume, error) {
	template, err := k.Engine.Acquire(ctx, work, plan.Backing, model.RoleBacking)
	if err != nil {
		return model.Volume{}, err
	}
	content, err := k.describeTemplate(ctx, template, plan.BackingFormat)
	if err != nil {
		return model.Volume{}, err
	}
	plan.BackingFormat = content.Image.Format

	templateSize := content.VirtualSize()
	if plan.Size == 0 {
		plan.Size = templateSize
	}
	if plan.Size < templateSize {
		return model.Volume{}, refuse.BadRequest("%s cannot be smaller than its template %s (%s requested, %s required)",
			plan.Volume, plan.Backing, api.FormatSize(plan.Size), api.FormatSize(templateSize))
	}
	return template, k.Sources().AcquireLayers(ctx, work, content.Backing)
}

// tags returns the tags that describe the new volume. key is the command's key; template is zero unless the volume is an overlay.
func (p createPlan) tags(key string, template model.Volume) []string {
	tags := p.image().Tags()
	if p.Backing != "" {
		tags = append(tags, model.TagBacking+template.ID.LV)
	}
	if p.Thin {
		tags = copyplan.WithThin(tags, p.virtualSize())
	}
	if p.Owner != "" {
		disk := model.NewDisk(p.Owner, key)
		disk.Label = p.Label
		tags = append(tags, disk.Tag())
	}
	return tags
}

// unplannedRoom returns the size of a volume for which Plan could not compute one, because the template had yet to be locked.
func (k volumeCreate) unplannedRoom(ctx context.Context, plan createPlan) (int64, error) {
	vg, _, err := managedlv.SplitName(plan.Volume)
	if err != nil {
		return 0, err
	}
	extent, _, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return 0, err
	}
	return k.room(ctx, plan, extent)
}

// initialize gives the new volume its content: an empty qcow2 image, or zeros.
func (k volumeCreate) initialize(ctx context.Context, cmd command.Command, plan createPlan, volume model.Volume) error {
	if plan.Format == storage.Qcow2 {
		return k.createImage(ctx, plan)
	}
	if plan.NoZero {
		return nil
	}
	alwaysSafe := func() error { return nil } // no guest has been able to write to an incomplete volume
	return k.Zeroer().ZeroTail(ctx, cmd, volume, 0, alwaysSafe)
}

// createImage creates the qcow2 image and verifies its header.
func (k volumeCreate) createImage(ctx context.Context, plan createPlan) error {
	device := managedlv.Device(plan.Volume)
	isOverlay := plan.Backing != ""
	spec := qemuimg.ImageSpec{Size: plan.virtualSize()}
	if isOverlay {
		spec.Backing = managedlv.Device(plan.Backing)
		spec.BackingFormat = plan.BackingFormat
	}
	if plan.Secret != "" {
		passphrase, err := k.Virt.Passphrase(ctx, plan.image().Encryption)
		if err != nil {
			return err
		}
		spec.Encrypted = true
		spec.Passphrase = append([]byte{}, passphrase...) // nil would select a random one
	}
	if err := k.Images.Create(ctx, device, spec); err != nil {
		return err
	}

	header, err := k.Images.Inspect(ctx, domain.Source{Path: device, Format: plan.Format})
	if err != nil {
		return api.NewError(api.KindInternal, api.OneLine(err.Error()))
	}
	hasBacking := header.Backing != nil
	if header.Size != spec.Size || hasBacking != isOverlay {
		return api.Errorf(api.KindInternal,
			"the image that qemu-img created on %s has the wrong size (%d bytes instead of %d) or the wrong backing image",
			plan.Volume, header.Size, spec.Size)
	}
	return nil
}
