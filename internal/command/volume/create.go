package volume

import (
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
)

// volumeCreate implements volume.create. Finish does all the work, and waits if a job has to zero the volume.
//
// Steps:
//  1. For an overlay, acquire the template and its backing chain in shared mode.
//  2. Create the volume with the command's tag and its incomplete tag, and hold it exclusively.
//  3. Write and verify the qcow2 header, or zero a raw volume.
//  4. Remove the incomplete tag.
//  5. Retain the exclusive lock, and release the other holds.
//
// Commit point: step 4. A failure or cancellation before it removes the volume.
//
// After a crash: before the commit point the volume is absent or incomplete, so no guest can start from it. The executor
// repeats the steps when it returns, and reuses the volume that has its tag. If its host was down and the origin no longer
// waits, the command counts as cancelled instead. If another command has begun to write the volume in the meantime, it is
// kept and this command fails. After the commit point only step 5 remains. While the executor is unavailable, the origin
// judges the command by the tags and changes nothing.
type volumeCreate struct{ deps.Deps }

// createPlan is the stored plan.
type createPlan struct {
	api.CreateArgs
	// Room is the size of the volume in bytes, or 0 if it depends on the template's header, which is read under the lock.
	Room int64 `json:"room,omitempty"`
}

// virtualSize returns the size of the disk in a qcow2 image.
func (p createPlan) virtualSize() int64 { return copyplan.RoundUp(p.Size, copyplan.Sector) }

type createRun = kind.Run[createPlan]

func (k volumeCreate) declare() command.Kind {
	work := kind.Job(k.Jobs, nil, k.finish)
	work.Status = func(ctx context.Context, r *createRun) (command.Status, error) {
		return k.Zeroer().ZeroingStatus(ctx, r.Key, 0, r.Plan.Room), nil
	}
	return kind.New(k.Engine, kind.Type[api.CreateArgs, createPlan]{
		Place:     k.Place,
		Plan:      k.Plan,
		Explain:   k.Explain,
		Work:      kind.Always(work),
		Judge:     k.judge,
		Unplanned: func(args api.CreateArgs) createPlan { return createPlan{CreateArgs: args} },
		Result:    k.result,
	})
}

func (k volumeCreate) Plan(ctx context.Context, args api.CreateArgs) (command.Plan, error) {
	plan := createPlan{CreateArgs: args}
	if err := refuse.InvalidZeroing(plan.Zeroing); err != nil {
		return command.Plan{}, err
	}
	if err := checkOwner(plan.Owner, plan.Label); err != nil {
		return command.Plan{}, err
	}
	if err := copyplan.ThinFormat(plan.Thin, &plan.Format); err != nil {
		return command.Plan{}, err
	}
	if err := k.planEncryption(ctx, &plan); err != nil {
		return command.Plan{}, err
	}

	vg, lv, err := managedlv.SplitName(plan.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	plan.Volume = vg + "/" + lv
	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.checkNameUnused(ctx, plan.Volume); err != nil {
		return command.Plan{}, err
	}
	if err := plan.checkSizeAndFormat(); err != nil {
		return command.Plan{}, err
	}

	targets := []command.Target{command.PlannedTarget(plan.Volume)}
	if plan.Backing != "" {
		template, err := k.planTemplate(ctx, &plan)
		if err != nil {
			return command.Plan{}, err
		}
		targets = append(targets, command.VolumeTarget(template, true))
	}

	if plan.Size > 0 {
		plan.Room, err = k.room(ctx, plan, extent)
		if err != nil {
			return command.Plan{}, err
		}
		if plan.Room > free {
			return command.Plan{}, k.Sizer().NoRoom(ctx, vg, plan.Room, free)
		}
	}
	return command.Plan{Targets: targets, Record: plan}, nil
}

func (k volumeCreate) checkNameUnused(ctx context.Context, name string) error {
	existing, err := k.Engine.Lookup(ctx, name)
	if inventory.IsGone(err) {
		return managedlv.CheckNoAlias(ctx, k.Engine, name)
	}
	if err != nil {
		return err
	}
	return copies.Taken(existing, "specify another name")
}

// checkSizeAndFormat validates the size and the formats, and fills in the default format.
func (p *createPlan) checkSizeAndFormat() error {
	isOverlay := p.Backing != ""
	defaultFormat := storage.Raw
	if isOverlay {
		defaultFormat = storage.Qcow2
	}
	if err := copyplan.CheckFormat(&p.Format, defaultFormat); err != nil {
		return err
	}

	sizeMissing := p.Size == 0 && !isOverlay // an overlay can take the size of its template
	switch {
	case p.Size < 0 || sizeMissing:
		return refuse.BadRequest("invalid size of %d bytes; the size must be positive", p.Size)
	case p.Size > copyplan.MaxSize:
		return refuse.BadRequest("invalid size of %d bytes; the maximum is %s", p.Size, api.FormatSize(copyplan.MaxSize))
	case !isOverlay && p.BackingFormat != "":
		return refuse.BadRequest("--backing-format requires --backing")
	case isOverlay && p.Format != storage.Qcow2:
		return refuse.BadRequest("a %s volume cannot have a backing image; specify --format qcow2", p.Format)
	}
	return nil
}

// planTemplate finds and checks the template of an overlay, and stores its full name and its format in the plan.
func (k volumeCreate) planTemplate(ctx context.Context, plan *createPlan) (model.Volume, error) {
	template, err := managedlv.ForNewGuest(ctx, k.Engine, plan.Backing)
	if err != nil {
		return model.Volume{}, err
	}
	content, err := k.describeTemplate(ctx, template, plan.BackingFormat)
	if err != nil {
		return model.Volume{}, err
	}
	if err := deps.DepthsOf(k.Deps).CheckOverlay(ctx, template.Name(), len(content.Layers())); err != nil {
		return model.Volume{}, err
	}
	plan.Backing = template.Name()
	plan.BackingFormat = content.Image.Format
	return template, nil
}

// describeTemplate checks a template and describes its content. format is the requested one, or "".
func (k volumeCreate) describeTemplate(ctx context.Context, template model.Volume, format string) (storage.Volume, error) {
	if err := managedlv.CheckTemplate(template); err != nil {
		return storage.Volume{}, err
	}
	content, err := k.Sources().Describe(ctx, template, format, storage.Clone)
	if err != nil {
		return storage.Volume{}, err
	}
	if content.Declared {
		return content, nil
	}

	// Nothing declares the format, so the documented default of --backing-format applies.
	content, err = k.Sources().Describe(ctx, template, storage.Qcow2, storage.Clone)
	if errors.Is(content.HeaderErr, storage.ErrFormat) {
		return storage.Volume{}, refuse.BadRequest("%v (for a raw template, specify --backing-format raw)", err)
	}
	return content, err
}

// room returns the size that the volume needs for the planned disk.
func (k volumeCreate) room(ctx context.Context, plan createPlan, extent int64) (int64, error) {
	image := plan.image()
	if plan.Thin {
		empty := qemuimg.ImageSpec{Size: plan.Size, Encrypted: image.Encrypted()}
		return k.Sizer().ThinSize(ctx, managedlv.VGOf(plan.Volume), plan.Size, copyplan.EmptySize(empty))
	}
	size, err := k.Sizer().VolumeSize(ctx, plan.Format, plan.Size, extent)
	return copyplan.RoundUp(size+copyplan.KeySpace(image), extent), err
}
