package volume

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// volumeCopy implements volume.copy. A job copies and verifies with qemu-img while the command holds both volumes.
// After a failure, a new destination is removed and an overwritten one remains tagged as incomplete.
type volumeCopy struct{ deps.Deps }

// Plan implements deps.Command.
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
	if err = cmp.Or(err, content.CheckLockable(k.Host)); err != nil {
		return command.Plan{}, err
	}
	dst, err := k.planDestination(ctx, &p, content, asIs)
	if err != nil {
		return command.Plan{}, err
	}
	rec, err := deps.EncodePlan(p)
	return command.Plan{Targets: []command.Target{deps.VolumeTarget(src, true), dst}, Record: rec, Backend: true}, err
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
	return deps.VolumeTarget(dst, false), cmp.Or(err, replaceable(*p, src, old))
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
		return command.Target{}, k.NoRoom(ctx, vg, need, free)
	}
	return deps.PlannedTarget(p.Destination), nil
}

// Start implements deps.Command.
func (k volumeCopy) Start(ctx context.Context, c command.Command, p deps.CopyPlan) error {
	w := activation.Work{Key: c.Key}
	src, err := k.Engine.Acquire(ctx, w, p.Source, p.Role())
	if err != nil {
		return err
	}
	if src.ID != p.SourceID {
		return deps.InUse("%s was replaced by another volume after the command was submitted; repeat the command", p.Source)
	}
	if err := deps.CheckComplete(src); err != nil { // checked again under the lock
		return err
	}
	virtual, need, err := k.OpenSource(ctx, w, &p, src)
	if err != nil {
		return err
	}
	dst, err := k.destination(ctx, w, p, need)
	if err != nil {
		return err
	}
	return k.Jobs.Start(ctx, job.Job{
		ID: c.Key, Description: fmt.Sprintf("virtlvm: copy %s to %s", p.Source, p.Destination),
		Steps: deps.CopySteps(p, virtual, dst.Size, deps.HostDevice),
	})
}

// destination creates or acquires the destination, and tags it as incomplete before anything is written.
func (k volumeCopy) destination(ctx context.Context, w activation.Work, p deps.CopyPlan, need int64) (model.Volume, error) {
	if p.CreatesDestination() {
		vg, _, err := deps.SplitName(p.Destination)
		if err != nil {
			return model.Volume{}, err
		}
		extent, _, err := k.Engine.ExtentSize(ctx, vg)
		if err != nil {
			return model.Volume{}, err
		}
		return k.CreateCopy(ctx, w, p.Destination, p.ToFormat, need, extent)
	}
	dst, err := k.Engine.Acquire(ctx, w, p.Destination, model.RoleWritable)
	switch {
	case err != nil:
		return dst, err
	case dst.ID != p.Existed:
		return dst, deps.InUse("%s was replaced by another volume after the command was submitted; repeat the command", p.Destination)
	case dst.HasTag(model.TagShared):
		return dst, sharedDestination(dst)
	case dst.Size < need && !deps.IsThin(p.Tags):
		return dst, tooSmall(dst, need)
	}
	if _, err := k.overwritable(ctx, dst); err != nil { // checked again under the lock
		return dst, err
	}
	if dst.Size < need {
		if _, free, err := k.Engine.ExtentSize(ctx, dst.VG); err != nil || need-dst.Size > free {
			return dst, cmp.Or(err, k.NoRoom(ctx, dst.VG, need-dst.Size, free))
		}
		if dst, err = k.MakeRoom(ctx, w, dst, need); err != nil {
			return dst, err
		}
	}
	// The copy invalidates any erase progress.
	var erased []string
	for _, tag := range dst.Tags {
		if strings.HasPrefix(tag, model.TagErased) {
			erased = append(erased, tag)
		}
	}
	return dst, k.Engine.Retag(ctx, w, dst, []string{model.TagIncomplete + w.Key}, erased)
}

// Look implements deps.Command.
func (k volumeCopy) Look(ctx context.Context, c command.Command, p deps.CopyPlan) (command.Status, error) {
	s, r := deps.JobStatus(ctx, k.Jobs, c.Key)
	if s.Where != command.Running {
		return s, nil
	}
	s.Progress.Total, s.Progress.Phase = p.Size, "copying"
	if r.Step == deps.CompareStep(p) {
		s.Progress.Phase = "comparing"
	}
	out, _, err := k.Jobs.Output(c.Key)
	if err != nil {
		return s, nil //nolint:nilerr // only the progress is unknown
	}
	s.Progress.Done = p.Size / 1000 * deps.StepProgress(out)
	return s, nil
}

// Cancel implements deps.Command.
func (k volumeCopy) Cancel(ctx context.Context, c command.Command, _ deps.CopyPlan) error {
	return k.Jobs.Stop(ctx, c.Key)
}

// Place implements deps.Command. It selects the holder of the source, or else that of the destination.
func (k volumeCopy) Place(ctx context.Context, a api.CopyArgs) (string, error) {
	if host := k.ReaderOf(ctx, a.Source); host != "" {
		return host, nil
	}
	return k.HolderOf(ctx, a.Destination), nil
}
