package move

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/capacity"
)

// mover is the common part of volume.move, volume.relocate and guest.move. A move has one of three tiers.
//
// A full move copies the data. For a running guest, libvirt mirrors the disks independently of the daemon, and Finish
// pivots them once all are synchronized; the status file shows where each disk is. Otherwise a job copies and
// verifies with qemu-img, and the move commits when the sources are tagged as superseded.
//
// A transfer moves only the lock. A lightweight move changes only the definition.
type mover struct{ deps.Deps }

// Start implements deps.Command.
func (k mover) Start(ctx context.Context, cmd command.Command, plan movePlan) error {
	if slices.ContainsFunc(plan.Disks, func(disk moveDisk) bool { return disk.Sparse }) {
		ctx = capacity.Compacting(ctx)
	}
	switch {
	case plan.Tier == api.TierTransfer:
		return k.TransferLock(ctx, cmd, plan.Disks[0].Volume, plan.ToHost)
	case plan.Tier == api.TierLightweight:
		return nil // Finish does all the work
	case plan.Relocation != nil:
		return k.startRelocation(ctx, cmd, plan)
	case plan.running():
		return k.startLive(ctx, cmd, plan)
	}
	return k.startOffline(ctx, cmd, plan, nil)
}

// Status implements deps.Command.
func (k mover) Status(ctx context.Context, cmd command.Command, plan movePlan) (command.Status, error) {
	switch {
	case plan.Tier != api.TierFull:
		return command.Status{Where: command.Ended}, nil
	case plan.Relocation != nil:
		return k.relocationStatus(ctx, cmd, plan), nil
	case plan.running():
		return k.liveStatus(ctx, plan), nil
	}
	status, _ := deps.JobStatus(ctx, k.Jobs, cmd.Key)
	return status, nil
}

// Tend implements command.Tender.
func (k mover) Tend(ctx context.Context, cmd command.Command, _ command.Status) error {
	var plan movePlan
	if err := deps.DecodePlan(cmd, &plan); err != nil {
		return err
	}
	return k.shareBandwidth(ctx, cmd, plan)
}

// Finish implements deps.Command.
func (k mover) Finish(ctx context.Context, cmd command.Command, plan movePlan, status command.Status) (command.Verdict, error) {
	if err := k.recoverAfterReturn(ctx, cmd, plan); err != nil {
		return command.Verdict{}, err
	}

	switch {
	case plan.Tier == api.TierTransfer:
		return k.judgeTransfer(ctx, plan, status.Began)
	case plan.Tier == api.TierLightweight:
		return k.finishLightweight(ctx, cmd, plan)
	case plan.Relocation != nil:
		return k.finishRelocation(ctx, cmd, plan, status)
	}

	verdict, err := k.finishDisks(ctx, cmd, plan, status)
	if err != nil || verdict.Outcome == command.NotYet {
		return verdict, err
	}
	verdict, err = k.Conclude(ctx, cmd.Key, verdict)
	if err != nil {
		return verdict, err
	}
	if verdict.Outcome == command.Done {
		k.fitCaches(ctx, cmd.Key, plan)
	}
	return verdict, nil
}

// finishDisks commits or aborts a full move, but keeps the command's holds.
func (k mover) finishDisks(ctx context.Context, cmd command.Command, plan movePlan, status command.Status) (command.Verdict, error) {
	finish := k.finishOffline
	if plan.running() {
		finish = k.finishLive
	}
	verdict, err := finish(ctx, cmd, plan, status)
	if err != nil || verdict.Outcome == command.NotYet {
		return verdict, err
	}
	return verdict, k.Intents().EndIntent(ctx, plan.work(cmd.Key), plan.Owner.UUID)
}

// fitCaches sizes the metadata cache of the qcow2 disks that were raw, or files, before the move.
func (k mover) fitCaches(ctx context.Context, key string, plan movePlan) {
	for _, disk := range plan.Disks {
		if disk.ToFormat != deps.FormatQcow2 {
			continue
		}
		if disk.changesFormat() || disk.fromFile() {
			k.FitCache(ctx, key, disk.Dest)
		}
	}
}

// Cancel implements deps.Command. It is not an error if a copy has already ended.
func (k mover) Cancel(ctx context.Context, cmd command.Command) error {
	var plan movePlan
	if err := deps.DecodeKnownPlan(cmd, &plan); err != nil {
		return err
	}

	switch {
	case plan.Tier != api.TierFull:
		return nil // it takes only seconds
	case plan.running() && plan.Relocation != nil:
		return errors.Join(k.abortMirrors(ctx, plan), k.Jobs.Stop(ctx, cmd.Key))
	case plan.running():
		return k.abortMirrors(ctx, plan)
	}
	return k.Jobs.Stop(ctx, cmd.Key)
}

// Result implements deps.Command.
func (mover) Result(_ context.Context, _ command.Command, plan movePlan) any {
	result := api.MoveResult{Host: plan.ToHost}
	if users := plan.users(); len(users) == 1 {
		result.Guest = users[0].Guest
	}

	for _, disk := range plan.Disks {
		if disk.Dest != "" {
			result.Disks = append(result.Disks, api.MovedDisk{From: disk.Volume, To: disk.Dest, Target: disk.target(), Format: disk.ToFormat})
		}
	}
	if plan.Relocation != nil {
		for _, img := range plan.Relocation.Images {
			result.Disks = append(result.Disks, api.MovedDisk{From: img.Volume, To: img.Dest, Format: img.Format})
		}
	}
	return result
}
