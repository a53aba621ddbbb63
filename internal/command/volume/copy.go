package volume

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/produce"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// volumeCopy implements volume.copy. A job copies and verifies with qemu-img while the command holds both volumes.
// After a failure, a new destination is removed and an overwritten one remains tagged as incomplete.
type volumeCopy struct{ deps.Deps }

func (k volumeCopy) Plan(ctx context.Context, a api.CopyArgs) (command.Plan, error) {
	p := deps.CopyPlan{CopyArgs: a}
	if err := deps.CheckBandwidth(p.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	src, err := k.Engine.Lookup(ctx, p.Source)
	if err != nil {
		return command.Plan{}, err
	}
	asIs := p.Format == "" && p.ToFormat == ""
	p.Source, p.SourceID, p.Size = src.Name(), src.ID, src.Size
	if err := k.Readable(ctx, src, p.Shared); err != nil {
		return command.Plan{}, err
	}
	content, err := k.DescribeSource(ctx, &p, src, deps.Device(deps.VGOf(strings.TrimPrefix(p.Destination, "/dev/"))))
	if err == nil {
		err = content.CheckLockable(k.Host)
	}
	if err != nil {
		return command.Plan{}, err
	}
	dst, err := k.planDestination(ctx, &p, content, asIs)
	if err != nil {
		return command.Plan{}, err
	}
	note := fmt.Sprintf("%s is copied to %s", src.Name(), dst.Name)
	if dst != deps.PlannedTarget(dst.Name) {
		note += ", whose data is lost"
	}
	return command.Plan{Targets: []command.Target{deps.VolumeTarget(src, true), dst}, Record: p, Backend: true, Notes: []string{note}}, nil
}

// planDestination checks the destination. With asIs no format was requested, and the destination keeps the format
// that its guest expects.
func (k volumeCopy) planDestination(ctx context.Context, p *deps.CopyPlan, src storage.Volume, asIs bool) (command.Target, error) {
	dst, err := k.Engine.Lookup(ctx, p.Destination)
	switch {
	case deps.IsNotFound(err):
		return k.planNew(ctx, p)
	case err != nil:
		return command.Target{}, err
	case dst.ID == src.ID:
		return command.Target{}, deps.BadRequest("%s cannot be copied onto itself", src.Name())
	case !p.Overwrite:
		return command.Target{}, deps.InUse("%s already exists; specify another destination, or --overwrite to replace its data", dst.Name())
	case dst.Template():
		return command.Target{}, sharedDestination(dst)
	}
	p.Destination, p.Existed, p.Was = dst.Name(), dst.ID, dst.Tags
	if err := k.Engine.Free(ctx, activation.Work{}, dst, model.RoleWritable); err != nil {
		return command.Target{}, err
	}
	old, err := k.overwritable(ctx, dst)
	if err == nil && asIs {
		err = keepFormat(p, src, old)
	}
	switch {
	case dst.Thin():
		p.Tags = deps.WithThin(p.Tags, src.VirtualSize())
	case dst.Size > src.VirtualSize():
		p.Tags = deps.WithoutThin(p.Tags)
	}
	if err == nil && p.Bytewise() && !deps.IsThin(p.Tags) && dst.Size < src.Size {
		err = tooSmall(dst, src.Size)
	}
	if err == nil {
		err = replaceable(*p, src, old)
	}
	if err == nil {
		err = k.admit(ctx, p, old)
	}
	return deps.VolumeTarget(dst, false), err
}

// planNew checks a destination to be created. The size of a conversion is known only once the header is read under
// the lock.
func (k volumeCopy) planNew(ctx context.Context, p *deps.CopyPlan) (command.Target, error) {
	vg, lv, err := deps.SplitName(p.Destination)
	if err != nil {
		return command.Target{}, err
	}
	p.Destination = vg + "/" + lv
	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return command.Target{}, err
	}
	if need := deps.RoundUp(p.Size, extent); p.Bytewise() && need > free {
		return command.Target{}, k.Sizer().NoRoom(ctx, vg, need, free)
	}
	return deps.PlannedTarget(p.Destination), nil
}

func (k volumeCopy) Product(c command.Command, p deps.CopyPlan) produce.Product {
	v := dest.NewVolume(k.Deps, activation.Work{Key: c.Key}, p.Destination, p.Tags...)
	out := produce.Product{
		Outputs: []dest.Dest{v},
		Action:  fmt.Sprintf("copy %s to %s", p.Source, p.Destination),
		Success: fmt.Sprintf("%s is a verified copy of %s", p.Destination, p.Source),
	}
	if !p.CreatesDestination() || p.Overwrite && len(c.Plan) == 0 {
		old := dest.Overwritten{Volume: v, ID: p.Existed, Was: p.Was}
		if out.Outputs[0] = old; p.Redeclare {
			out.Outputs[0] = redeclared{old, p.Admitted[min(1, len(p.Admitted)):]}
		}
	}
	return out
}

func (k volumeCopy) Prepare(ctx context.Context, w activation.Work, p deps.CopyPlan, outputs []dest.Dest) ([]job.Step, error) {
	src, err := deps.AcquirePlanned(ctx, k.Engine, w, p.Source, p.SourceID, p.Role())
	if err == nil {
		err = deps.CheckComplete(src)
	}
	if err != nil {
		return nil, err
	}
	virtual, need, err := k.OpenSource(ctx, w, &p, src)
	if err == nil && !p.CreatesDestination() {
		err = k.acquireDestination(ctx, w, p, need)
	}
	if err != nil {
		return nil, err
	}
	to, err := outputs[0].Create(ctx, dest.Spec{Format: p.ToFormat, Size: need})
	return to.Fill(p.Copy(), virtual), err
}

// acquireDestination locks the volume that is overwritten, and repeats the checks of the plan.
func (k volumeCopy) acquireDestination(ctx context.Context, w activation.Work, p deps.CopyPlan, need int64) error {
	dst, err := deps.AcquirePlanned(ctx, k.Engine, w, p.Destination, p.Existed, model.RoleWritable)
	switch {
	case err != nil:
		return err
	case dst.HasTag(model.TagShared):
		return sharedDestination(dst)
	case dst.Size < need && !deps.IsThin(p.Tags):
		return tooSmall(dst, need)
	}
	if _, err := k.overwritable(ctx, dst); err != nil {
		return err
	}
	return k.readmit(ctx, p)
}

func (k volumeCopy) Result(ctx context.Context, _ command.Command, p deps.CopyPlan) any {
	dst, err := k.Engine.Lookup(ctx, p.Destination)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	return deps.VolumeResult(p.Destination, dst, model.Volume{Tags: p.Tags}.Format(), 0)
}

// Place implements produce.Producer. It selects the holder of the source, or else that of the destination.
func (k volumeCopy) Place(ctx context.Context, a api.CopyArgs) (string, error) {
	if host := k.ReaderOf(ctx, a.Source); host != "" {
		return host, nil
	}
	return k.HolderOf(ctx, a.Destination), nil
}
