package volume

import (
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// volumeCreate implements volume.create. Finish runs the remaining steps, and waits if a job has to zero the volume.
// Removing the incomplete tag commits the volume; any failure before that removes it.
type volumeCreate struct{ deps.Deps }

// createPlan is the stored plan.
type createPlan struct {
	api.CreateArgs
	// Room is the size of the volume in bytes, or 0 if it depends on the template's header, which is read under the lock.
	Room int64 `json:"room,omitempty"`
}

func (k volumeCreate) Plan(ctx context.Context, a api.CreateArgs) (command.Plan, error) {
	p := createPlan{CreateArgs: a}
	if err := deps.CheckZeroing(p.Zeroing); err != nil {
		return command.Plan{}, err
	}
	if err := checkOwner(p.Owner, p.Label); err != nil {
		return command.Plan{}, err
	}
	if err := deps.ThinFormat(p.Thin, &p.Format); err != nil {
		return command.Plan{}, err
	}
	vg, lv, err := deps.SplitName(p.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	p.Volume = vg + "/" + lv
	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return command.Plan{}, err
	}
	switch there, err := k.Engine.Lookup(ctx, p.Volume); {
	case err == nil:
		return command.Plan{}, deps.Taken(there, "specify another name")
	case !deps.IsNotFound(err):
		return command.Plan{}, err
	}
	targets := []command.Target{deps.PlannedTarget(p.Volume)}
	below, err := k.planBacking(ctx, &p)
	if err != nil {
		return command.Plan{}, err
	}
	if p.Backing != "" {
		targets = append(targets, deps.VolumeTarget(below, true))
	}
	if p.Size > 0 {
		if p.Room, err = k.room(ctx, p, extent); err != nil {
			return command.Plan{}, err
		}
		if p.Room > free {
			return command.Plan{}, k.Sizer().NoRoom(ctx, vg, p.Room, free)
		}
	}
	return command.Plan{Targets: targets, Record: p}, nil
}

// room returns the size of the volume.
func (k volumeCreate) room(ctx context.Context, p createPlan, extent int64) (int64, error) {
	if p.Thin {
		return k.Sizer().ThinSize(ctx, deps.VGOf(p.Volume), p.Size, deps.EmptySize(qemuimg.ImageSpec{Size: p.Size}))
	}
	return k.Sizer().VolumeSize(ctx, p.Format, p.Size, extent)
}

// planBacking validates the size, the formats and the template.
func (k volumeCreate) planBacking(ctx context.Context, p *createPlan) (model.Volume, error) {
	otherwise := deps.FormatRaw
	if p.Backing != "" {
		otherwise = deps.FormatQcow2
	}
	switch err := deps.CheckFormat(&p.Format, otherwise); {
	case err != nil:
		return model.Volume{}, err
	case p.Size < 0, p.Size == 0 && p.Backing == "":
		return model.Volume{}, deps.BadRequest("invalid size of %d bytes; the size must be positive", p.Size)
	case p.Size > deps.MaxSize:
		return model.Volume{}, deps.BadRequest("invalid size of %d bytes; the maximum is %s", p.Size, api.FormatSize(deps.MaxSize))
	case p.Backing == "" && p.BackingFormat != "":
		return model.Volume{}, deps.BadRequest("--backing-format requires --backing")
	case p.Backing == "":
		return model.Volume{}, nil
	case p.Format != deps.FormatQcow2:
		return model.Volume{}, deps.BadRequest("a %s volume cannot have a backing image; specify --format qcow2", p.Format)
	}
	below, err := k.Engine.Lookup(ctx, p.Backing)
	if err != nil {
		return below, err
	}
	p.Backing = below.Name()
	_, err = k.describeTemplate(ctx, p, below)
	return below, err
}

// describeTemplate checks a template and completes the plan's backing format.
func (k volumeCreate) describeTemplate(ctx context.Context, p *createPlan, below model.Volume) (storage.Volume, error) {
	if err := deps.CheckTemplate(below); err != nil {
		return storage.Volume{}, err
	}
	content, err := k.Describe(ctx, below, p.BackingFormat, storage.Clone)
	if err == nil && !content.Declared { // the documented default of --backing-format
		if content, err = k.Describe(ctx, below, deps.FormatQcow2, storage.Clone); errors.Is(content.HeaderErr, storage.ErrFormat) {
			err = deps.BadRequest("%v (for a raw template, specify --backing-format raw)", err)
		}
	}
	p.BackingFormat = content.Image.Format
	return content, err
}

// Start implements deps.Command: Finish does it all.
func (volumeCreate) Start(context.Context, command.Command, createPlan) error { return nil }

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

func (k volumeCreate) Status(ctx context.Context, c command.Command, p createPlan) (command.Status, error) {
	return k.Zeroer().ZeroingStatus(ctx, c.Key, 0, p.Room), nil
}

// Place implements deps.Command: a volume is created on the host that was asked.
func (volumeCreate) Place(context.Context, api.CreateArgs) (string, error) { return "", nil }
