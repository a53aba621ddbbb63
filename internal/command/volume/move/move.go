package move

import (
	"cmp"
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// mover is the common part of volume.move and guest.move. A move has one of three tiers.
//
// A full move copies the data. For a running guest, libvirt mirrors the disks independently of the daemon, and Finish
// pivots them once all are synchronized; the status file shows where each disk is. Otherwise a job copies and
// verifies with qemu-img, and the move commits when the sources are tagged as superseded.
//
// A transfer moves only the lock. A lightweight move changes only the definition.
type mover struct{ deps.Deps }

func (k mover) Start(ctx context.Context, cmd command.Command, plan movePlan) error {
	switch {
	case plan.Tier == api.TierTransfer:
		return k.TransferLock(ctx, cmd, plan.Disks[0].Volume, plan.ToHost)
	case plan.Tier == api.TierLightweight:
		return nil // Finish does it all
	case plan.Relocation != nil:
		return k.startRelocation(ctx, cmd, plan)
	case plan.running():
		return k.startLive(ctx, cmd, plan)
	}
	return k.startOffline(ctx, cmd, plan, nil)
}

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

func (k mover) Finish(ctx context.Context, cmd command.Command, plan movePlan, status command.Status) (command.Verdict, error) {
	switch err := k.recoverAfterReturn(ctx, cmd, plan); {
	case err != nil:
		return command.Verdict{}, err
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
	for _, disk := range plan.Disks {
		if err == nil && verdict.Outcome == command.Done && disk.ToFormat == deps.FormatQcow2 && (disk.Format != disk.ToFormat || disk.fromFile()) {
			k.FitCache(ctx, disk.Dest)
		}
	}
	return verdict, err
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

// Cancel implements deps.Command. A copy that is not there any more needs no end.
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

func (mover) Result(_ context.Context, _ command.Command, plan movePlan) any {
	r := api.MoveResult{Host: plan.ToHost}
	if users := plan.users(); len(users) == 1 {
		r.Guest = users[0].Guest
	}
	for _, disk := range plan.Disks {
		if disk.Dest != "" {
			r.Disks = append(r.Disks, api.MovedDisk{From: disk.Volume, To: disk.Dest, Target: disk.target(), Format: disk.ToFormat})
		}
	}
	for _, img := range cmp.Or(plan.Relocation, &relocation{}).Images {
		r.Disks = append(r.Disks, api.MovedDisk{From: img.Volume, To: img.Dest, Format: img.Format})
	}
	return r
}
