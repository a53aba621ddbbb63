package volume

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// volumeCopy implements volume.copy, to a new volume or over an existing one. Package newvolumes runs the sequence.
//
// Steps:
//  1. Prepare acquires the source, and exclusively a destination that exists. It repeats the checks under these locks.
//  2. It creates the destination with the incomplete tag, or adds that tag to the existing one.
//  3. A job copies and verifies the data, while the command holds both volumes.
//  4. If the copy changes the backing chain of an overwritten volume, the definitions of its guests get the new chain.
//  5. The destination gets the tags of its new content, and loses the incomplete tag.
//
// Commit point: step 5. After a failure before it, a new destination is removed. An overwritten one has lost its old data
// with the job's first write, and remains tagged as incomplete unless the job cannot have written anything.
//
// After a crash: the job outlives the daemon, which continues when it returns. A crash of the host ends the job, and the
// incomplete tag keeps guests from starting with the destination. When the executor returns, it commits the copy if the
// job had succeeded, and otherwise treats it as a failure. It leaves alone a destination that another command has begun
// to write. No other host finishes a copy: the administrator overwrites or deletes the destination. After the commit
// point, only the holds remain to be released.
type volumeCopy struct{ deps.Deps }

var _ newvolumes.Placer[api.CopyArgs] = volumeCopy{}

// Place implements newvolumes.Placer. It selects the holder of the source, or else that of the destination.
func (k volumeCopy) Place(ctx context.Context, args api.CopyArgs) (string, error) {
	if host := k.Locking().ReaderOf(ctx, args.Source); host != "" {
		return host, nil
	}
	return k.Locking().HolderOf(ctx, args.Destination), nil
}

func (k volumeCopy) Plan(ctx context.Context, args api.CopyArgs) (command.Plan, error) {
	if err := refuse.InvalidBandwidth(args.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	source, err := k.Engine.Lookup(ctx, args.Source)
	if err != nil {
		return command.Plan{}, err
	}
	args.Shared = args.Shared || source.HasTag(model.TagShared) // nothing can write a template or a frozen layer
	if err := k.Sources().Readable(ctx, source, args.Shared); err != nil {
		return command.Plan{}, err
	}

	plan := copies.Plan{CopyArgs: args, SourceID: source.ID, Size: source.Size}
	plan.Source = source.Name()
	destinationVG := managedlv.VGOf(strings.TrimPrefix(args.Destination, "/dev/"))
	content, err := k.Sources().Choose(ctx, &plan, source, managedlv.Device(destinationVG))
	if err != nil {
		return command.Plan{}, err
	}
	if err := content.CheckLockable(k.Host); err != nil {
		return command.Plan{}, err
	}

	formatRequested := args.Format != "" || args.ToFormat != ""
	destination, err := k.planDestination(ctx, &plan, content, formatRequested)
	if err != nil {
		return command.Plan{}, err
	}

	note := fmt.Sprintf("%s is copied to %s", source.Name(), destination.Name)
	if destination != command.PlannedTarget(destination.Name) {
		note += ", whose data is lost"
	}
	targets := []command.Target{command.VolumeTarget(source, true), destination}
	return command.Plan{Targets: targets, Record: plan, Backend: true, Notes: []string{note}}, nil
}

// planDestination checks the destination, which may or may not exist, and returns it as a target.
func (k volumeCopy) planDestination(
	ctx context.Context, plan *copies.Plan, source storage.Volume, formatRequested bool,
) (command.Target, error) {
	destination, err := k.Engine.Lookup(ctx, plan.Destination)
	if inventory.IsGone(err) {
		return k.planNew(ctx, plan)
	}
	if err != nil {
		return command.Target{}, err
	}

	switch {
	case destination.ID == source.ID:
		return command.Target{}, refuse.BadRequest("%s cannot be copied onto itself", source.Name())
	case !plan.Overwrite:
		return command.Target{}, refuse.InUse("%s already exists; specify another destination, or --overwrite to replace its data",
			destination.Name())
	case destination.Template():
		return command.Target{}, sharedDestination(destination)
	}
	if err := k.planOverwrite(ctx, plan, source, destination, formatRequested); err != nil {
		return command.Target{}, err
	}
	return command.VolumeTarget(destination, false), nil
}

// planNew checks a destination to be created. It checks the space only for a bytewise copy, because the size of a
// conversion is known only once the header is read under the lock.
func (k volumeCopy) planNew(ctx context.Context, plan *copies.Plan) (command.Target, error) {
	vg, lv, err := managedlv.SplitName(plan.Destination)
	if err != nil {
		return command.Target{}, err
	}
	if err := managedlv.CheckNoAlias(ctx, k.Engine, plan.Destination); err != nil {
		return command.Target{}, err
	}
	plan.Destination = vg + "/" + lv

	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return command.Target{}, err
	}
	need := copyplan.RoundUp(plan.Size, extent)
	if plan.Method().Verbatim() && need > free {
		return command.Target{}, k.Sizer().NoRoom(ctx, vg, need, free)
	}
	return command.PlannedTarget(plan.Destination), nil
}

func (volumeCopy) Unplanned(args api.CopyArgs) copies.Plan { return copies.Plan{CopyArgs: args} }

func (k volumeCopy) Product(cmd command.Command, plan copies.Plan) newvolumes.Product {
	return newvolumes.Product{
		Outputs: []dest.Dest{k.output(cmd, plan)},
		Action:  fmt.Sprintf("copy %s to %s", plan.Source, plan.Destination),
		Success: fmt.Sprintf("%s is a verified copy of %s", plan.Destination, plan.Source),
	}
}

// output returns the destination, whose type decides how it is committed and discarded.
func (k volumeCopy) output(cmd command.Command, plan copies.Plan) dest.Dest {
	volume := dest.NewVolume(k.Deps, activation.Owner{Key: cmd.Key}, plan.Destination, plan.Tags...)
	// If the executor never replied, only the arguments are known, and they do not tell whether the destination existed.
	mayHaveExisted := plan.Overwrite && len(cmd.Plan) == 0
	if plan.CreatesDestination() && !mayHaveExisted {
		return volume
	}

	overwritten := dest.Overwritten{Volume: volume, ID: plan.Existed, Was: plan.Was}
	if !plan.Redeclare {
		return overwritten
	}
	var backing []api.Image
	if len(plan.Admitted) > 0 {
		backing = plan.Admitted[1:] // the first image is the source itself
	}
	return redeclared{Overwritten: overwritten, backing: backing}
}

func (k volumeCopy) Prepare(ctx context.Context, work activation.Owner, plan copies.Plan, outputs []dest.Dest) ([]job.Step, error) {
	source, err := managedlv.AcquirePlanned(ctx, k.Engine, work, plan.Source, plan.SourceID, plan.Role())
	if err != nil {
		return nil, err
	}
	if err := managedlv.CheckComplete(source); err != nil {
		return nil, err
	}
	virtualSize, need, err := k.Sources().Open(ctx, work, &plan, source)
	if err != nil {
		return nil, err
	}

	var replaced storage.Volume
	if !plan.CreatesDestination() {
		replaced, err = k.acquireDestination(ctx, work, plan, need)
		if err != nil {
			return nil, err
		}
	}
	target, err := outputs[0].Create(ctx, dest.Spec{Format: plan.ToFormat, Size: need})
	if err != nil {
		return nil, err
	}
	steps, err := target.FillFrom(ctx, dest.Image{Deps: k.Deps, Volume: source, Qcow2: plan.KeepsImage}, plan.Copy(), virtualSize)
	if err != nil {
		return nil, err
	}

	volume := target.Volume
	showsWholeVolume := model.Volume{Tags: plan.Tags}.Format() != storage.Qcow2
	if showsWholeVolume && hasUnzeroedSpace(replaced) && virtualSize < volume.Size {
		steps = append(steps, step.ZeroSteps(managedlv.Device(volume.Name()), volume.ID.DMUUID(), virtualSize, volume.Size, 0, false)...)
	}
	return steps, nil
}

// acquireDestination locks the volume that is overwritten with need bytes, repeats the checks of the plan, and describes it.
func (k volumeCopy) acquireDestination(ctx context.Context, work activation.Owner, plan copies.Plan, need int64) (storage.Volume, error) {
	destination, err := managedlv.AcquirePlanned(ctx, k.Engine, work, plan.Destination, plan.Existed, model.RoleWritable)
	if err != nil {
		return storage.Volume{}, err
	}
	if destination.HasTag(model.TagShared) {
		return storage.Volume{}, sharedDestination(destination)
	}
	content, err := k.overwritable(ctx, destination)
	if err != nil {
		return storage.Volume{}, err
	}
	if destination.Size < need && !copyplan.IsThin(plan.Tags) {
		return storage.Volume{}, tooSmall(content, need)
	}
	return content, k.readmit(ctx, plan)
}

func (k volumeCopy) Result(ctx context.Context, _ command.Command, plan copies.Plan) any {
	destination, err := k.Engine.Lookup(ctx, plan.Destination)
	tolerate.Warn(ctx, "describe the volume in the result", err)
	format := model.Volume{Tags: plan.Tags}.Format()
	return managedlv.Result(plan.Destination, destination, format, 0)
}
