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

// Place implements deps.Command: a volume is created on the host that was asked.
func (volumeCreate) Place(context.Context, api.CreateArgs) (string, error) { return "", nil }
