package move

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
)

// planTransfer plans the transfer of a volume's lock to another host.
func (k mover) planTransfer(ctx context.Context, plan movePlan, src model.Volume) (command.Plan, error) {
	if err := api.CheckHostName(plan.ToHost); err != nil {
		return command.Plan{}, refuse.BadRequest("%v", err)
	}
	lock, err := k.Locks.Show(ctx, src.Name())
	if err != nil {
		return command.Plan{}, err
	}
	reason, err := managedlv.TransferReason(lock, plan.ToHost)
	if err != nil {
		return command.Plan{}, err
	}

	plan.Disks = []moveDisk{{Volume: src.Name(), SourceID: src.ID, Size: src.Size}}
	return command.Plan{
		Targets: []command.Target{command.VolumeTarget(src, false)},
		Record:  plan,
		Volumes: []api.PlannedVolume{{Volume: src.Name(), Tier: plan.Tier, To: plan.ToHost, Reason: reason}},
	}, nil
}

func (k mover) startTransfer(ctx context.Context, r *moveRun) error {
	return k.Locking().TransferLock(ctx, r.Command, r.Plan.Disks[0].Volume, r.Plan.ToHost)
}

func (k mover) finishTransfer(ctx context.Context, r *moveRun) error {
	return k.judgeTransfer(ctx, r.Plan, r.Status.StartErr)
}

// judgeTransfer determines the outcome of a transfer from the lease. startErr is the error of Start, if there was one.
func (k mover) judgeTransfer(ctx context.Context, plan movePlan, startErr error) error {
	volume := plan.Disks[0].Volume
	lock, err := k.Locks.Show(ctx, volume)
	if err != nil {
		return err
	}
	if lock.Known == api.KnownUnknown || lock.Converting {
		return kind.Undecided("cannot determine which host holds %s: %s", volume, lock.Problem)
	}

	var holders []string
	for _, host := range lock.Hosts {
		if host.Host == plan.ToHost && host.Mode == string(model.ModeEX) {
			return kind.Done("the lock of %s is on %s", volume, plan.ToHost)
		}
		if host.Mode != string(model.ModeOff) {
			holders = append(holders, host.Host)
		}
	}

	state := "the lock is free"
	if len(holders) > 0 {
		state = strings.Join(holders, ", ") + " holds it"
	}
	if startErr != nil {
		return kind.Failed("cannot transfer the lock of %s to %s: %v; %s", volume, plan.ToHost, startErr, state)
	}
	return kind.Failed("the lock of %s is not on %s: %s", volume, plan.ToHost, state)
}
