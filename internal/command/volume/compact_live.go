package volume

import (
	"context"
	"path"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/evacuate"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/sequence"
	"virtlvm/internal/engine/inventory"
)

// compactor implements volume.compact. It leaves an idle volume to volumeCompact, and compacts the disk of a running
// guest by moving it. That takes two moves, because a volume cannot be renamed while QEMU has it open.
// Each step is a command of its own, which package evacuate submits.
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

func (k compactor) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.CompactArgs, compactPlan]{
		Place: func(ctx context.Context, args api.CompactArgs) (string, error) {
			return k.Locking().ReaderOf(ctx, args.Volume), nil
		},
		Plan:      k.Plan,
		Explain:   k.Explain,
		Work:      k.work,
		Judge:     k.judge,
		Unplanned: func(args api.CompactArgs) compactPlan { return compactPlan{CompactArgs: args} },
		Result:    k.result,
	})
}

func (k compactor) work(plan compactPlan) kind.Work[compactPlan] {
	if plan.Live {
		return sequence.Work(sequence.Runner{Deps: k.Deps}, k.finishLive)
	}
	return k.volumeCompact.work(plan)
}

func (k compactor) Plan(ctx context.Context, args api.CompactArgs) (command.Plan, error) {
	if err := refuse.InvalidBandwidth(args.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	volume, found, err := k.findSource(ctx, args.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	if !found {
		return k.volumeCompact.Plan(ctx, args) // reports why the lookup fails
	}

	user, _ := k.GuestDisks().UserOf(volume) //nolint:errcheck // the plan for an unused volume refuses one that is in use
	if user == nil && !volume.Interim() {
		return k.volumeCompact.Plan(ctx, args)
	}
	return k.planLive(ctx, args, volume, user)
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

	namedIsOriginal := found && managedlv.CheckCurrent(named) == nil && !named.CopyOf(interim)
	if namedIsOriginal {
		return named, true, nil
	}
	return interim, true, nil
}

// planLive plans the moves of a volume that user runs with, or of an interim volume, for which user may be nil.
func (k compactor) planLive(ctx context.Context, args api.CompactArgs, volume model.Volume, user *guestdisk.User) (command.Plan, error) {
	args.Volume = volume.Name()
	var mustStop string
	if volume.Interim() {
		args.Volume = strings.TrimSuffix(args.Volume, model.InterimSuffix)
	} else {
		content, err := k.compactable(deps.SilenceOf(k.Deps).Planning(ctx), volume, args.Format)
		if err != nil {
			return command.Plan{}, err
		}
		if content.Image.Header.Snapshots > 0 {
			mustStop = user.Guest
		}
	}
	if mustStop != "" && !command.AssumesStop(ctx) {
		return command.Plan{}, refuse.InUse("cannot compact %s, because a live copy would lose its internal snapshots; "+
			"shut down the guest first", volume.Name())
	}

	// The volume itself cannot be the target, because it is the target of the steps.
	targets := []command.Target{command.GuestTarget("compaction of "+args.Volume, args.Volume)}
	plan := compactPlan{CompactArgs: args, ID: volume.ID, Old: volume.Size, Live: true}
	return command.Plan{Targets: targets, Record: plan, Backend: true, Once: true, Stop: command.RequiredStop{Guest: mustStop}}, nil
}

func (k compactor) finishLive(ctx context.Context, r *compactRun) error {
	plan := r.Plan
	goal := evacuate.Goal{VG: managedlv.VGOf(plan.Volume), LV: path.Base(plan.Volume), Compact: plan.ID, Bandwidth: plan.Bandwidth}
	unfinished, err := evacuate.New(k.Deps).Advance(ctx, r.Command, goal)
	if err != nil {
		return err
	}
	if unfinished.Message != "" {
		return kind.Failed("cannot compact %s: %s", plan.Volume, unfinished)
	}

	volume, err := k.Engine.Lookup(ctx, plan.Volume)
	if inventory.IsGone(err) {
		return kind.Failed("cannot compact %s: it was removed", plan.Volume)
	}
	if err != nil {
		return err
	}
	return plan.done(volume)
}

// judge takes a live compaction for a success if another volume has the planned name, and no
// interim volume remains.
func (k compactor) judge(ctx context.Context, r *compactRun) error {
	if !r.Plan.Live {
		return k.volumeCompact.judge(ctx, r)
	}

	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	_, interimErr := k.Engine.Lookup(ctx, r.Plan.Volume+model.InterimSuffix)
	if err != nil && !inventory.IsGone(err) {
		return err
	}

	replaced := err == nil && volume.ID != r.Plan.ID
	if replaced && inventory.IsGone(interimErr) {
		return r.Plan.done(volume)
	}
	return kind.Failed("cannot compact %s: %s is unavailable; repeat the command", r.Plan.Volume, r.Executor)
}
