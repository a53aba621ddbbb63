package volume

import (
	"cmp"
	"context"
	"path"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/vacate"
)

// compactor implements volume.compact. It leaves an idle volume to volumeCompact, and compacts the disk of a running
// guest by moving it. That takes two moves, because a volume cannot be renamed while QEMU has it open.
// Each step is a command of its own, which package vacate submits.
//
// Steps:
//  1. Move the disk to an interim volume, which gets only its data.
//  2. Delete the original.
//  3. Move the disk to a new volume with the old name.
//  4. Delete the interim volume.
//
// Commit point: each move has its own. The sequence has none, because the guest has a complete disk after every step.
//
// After a crash: the recovery of volume.relocate finishes or undoes an interrupted move. The executor derives the next step
// from the volumes as they are then, and so does a repetition of the command on any host, even if only the interim volume exists.
type compactor struct{ volumeCompact }

func (k compactor) sequence() vacate.Sequence { return vacate.New(k.Deps) }

func (k compactor) Plan(ctx context.Context, args api.CompactArgs) (command.Plan, error) {
	if err := deps.CheckBandwidth(args.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	volume, found, err := k.findSource(ctx, args.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	if !found {
		return k.volumeCompact.Plan(ctx, args) // reports why the lookup fails
	}

	user, _ := k.UserOf(volume) //nolint:errcheck // the plan for an unused volume refuses one that is in use
	if user == nil && !volume.Interim() {
		return k.volumeCompact.Plan(ctx, args)
	}
	return k.planLive(ctx, args, volume)
}

// findSource returns the volume to compact: the named one, or the interim volume with which an earlier compaction of it
// must be continued. found is false if there is no interim volume and the named one cannot be looked up, for any reason.
func (k compactor) findSource(ctx context.Context, name string) (source model.Volume, found bool, err error) {
	named, namedErr := k.Engine.Lookup(ctx, name)
	interim, interimErr := k.Engine.Lookup(ctx, name+model.InterimSuffix)
	found = namedErr == nil

	interimUnknown := tolerate.Failed(interimErr) && api.KindOf(interimErr) != api.KindBadRequest // that name may be too long
	if found && interimUnknown {
		return model.Volume{}, false, interimErr
	}
	if !interim.Interim() {
		return named, found, nil
	}

	namedIsOriginal := found && deps.CheckCurrent(named) == nil && !named.CopyOf(interim)
	if namedIsOriginal {
		return named, true, nil
	}
	return interim, true, nil
}

// planLive plans the moves of a volume that a guest runs with, or of an interim volume.
func (k compactor) planLive(ctx context.Context, args api.CompactArgs, volume model.Volume) (command.Plan, error) {
	args.Volume = volume.Name()
	if volume.Interim() {
		args.Volume = strings.TrimSuffix(args.Volume, model.InterimSuffix)
	} else if err := k.checkLive(ctx, volume, args.Format); err != nil {
		return command.Plan{}, err
	}

	// The volume itself cannot be the target, because it is the target of the steps.
	targets := []command.Target{deps.GuestTarget("compaction of "+args.Volume, args.Volume)}
	plan := compactPlan{CompactArgs: args, ID: volume.ID, Old: volume.Size, Live: true}
	return command.Plan{Targets: targets, Record: plan, Backend: true, Once: true}, nil
}

// checkLive refuses a volume that cannot be compacted while its guest runs.
func (k compactor) checkLive(ctx context.Context, volume model.Volume, format string) error {
	content, err := k.compactable(deps.SilenceOf(k.Deps).Planning(ctx), volume, format)
	if err != nil {
		return err
	}
	if content.Image.Header.Snapshots > 0 {
		return deps.InUse("cannot compact %s, because a live copy would lose its internal snapshots; shut down the guest first", volume.Name())
	}
	return nil
}

func (k compactor) Start(ctx context.Context, cmd command.Command, plan compactPlan) error {
	if plan.Live {
		return nil // Finish submits the steps
	}
	return k.volumeCompact.Start(ctx, cmd, plan)
}

func (k compactor) Status(ctx context.Context, cmd command.Command, plan compactPlan) (command.Status, error) {
	if plan.Live {
		return k.sequence().Status(ctx, cmd)
	}
	return k.volumeCompact.Status(ctx, cmd, plan)
}

// livePlan decodes the plan of a command. live is false if the plan is missing, unreadable or for an idle volume.
func livePlan(cmd command.Command) (plan compactPlan, live bool) {
	err := deps.DecodeKnownPlan(cmd, &plan)
	return plan, err == nil && plan.Live
}

func (k compactor) Tend(ctx context.Context, cmd command.Command, status command.Status) error {
	if _, live := livePlan(cmd); live {
		return k.sequence().Tend(ctx, cmd, status)
	}
	return nil
}

func (k compactor) Cancel(ctx context.Context, cmd command.Command) error {
	if _, live := livePlan(cmd); live {
		return k.sequence().Cancel(ctx, cmd)
	}
	return k.volumeCompact.Cancel(ctx, cmd)
}

func (k compactor) Finish(ctx context.Context, cmd command.Command, plan compactPlan, status command.Status) (command.Verdict, error) {
	if !plan.Live {
		return k.volumeCompact.Finish(ctx, cmd, plan, status)
	}

	goal := vacate.Goal{VG: deps.VGOf(plan.Volume), LV: path.Base(plan.Volume), Compact: plan.ID, Bandwidth: plan.Bandwidth}
	verdict, err := k.sequence().Advance(ctx, cmd, goal)
	if err != nil || verdict.Outcome == command.NotYet {
		return verdict, err
	}

	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if verdict.Outcome == command.NotDone || deps.IsNotFound(err) {
		return deps.NotDone("cannot compact %s: %s", plan.Volume, cmp.Or(verdict.Reason, "it was removed")), nil
	}
	if err != nil {
		return command.Verdict{}, err
	}
	return deps.Done("%s%s", plan.summary(volume), verdict.Reason), nil
}

// Investigate implements deps.Command. A live compaction has succeeded if another volume has the planned name, and no
// interim volume remains.
func (k compactor) Investigate(ctx context.Context, cmd command.Command) (command.Verdict, error) {
	plan, live := livePlan(cmd)
	if !live {
		return k.volumeCompact.Investigate(ctx, cmd)
	}

	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	_, interimErr := k.Engine.Lookup(ctx, plan.Volume+model.InterimSuffix)
	if err != nil && !deps.IsNotFound(err) {
		return command.Verdict{}, err
	}

	replaced := err == nil && volume.ID != plan.ID
	if replaced && deps.IsNotFound(interimErr) {
		return deps.Done("%s", plan.summary(volume)), nil
	}
	return deps.NotDone("cannot compact %s: %s is unavailable; repeat the command", plan.Volume, cmd.Executor), nil
}
