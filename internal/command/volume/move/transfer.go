package move

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// planTransfer plans the transfer of a volume's lock to another host.
func (k mover) planTransfer(ctx context.Context, plan movePlan, src model.Volume) (command.Plan, error) {
	if err := api.CheckHostName(plan.ToHost); err != nil {
		return command.Plan{}, deps.BadRequest("%v", err)
	}
	lock, err := k.Locks.Show(ctx, src.Name())
	if err != nil {
		return command.Plan{}, err
	}
	reason, err := deps.TransferReason(lock, plan.ToHost)
	if err != nil {
		return command.Plan{}, err
	}

	plan.Disks = []moveDisk{{Volume: src.Name(), SourceID: src.ID, Size: src.Size}}
	return command.Plan{
		Targets: []command.Target{deps.VolumeTarget(src, false)},
		Record:  plan,
		Volumes: []api.PlannedVolume{{Volume: src.Name(), Tier: plan.Tier, To: plan.ToHost, Reason: reason}},
	}, nil
}

// judgeTransfer determines the outcome of a transfer from the lease. startErr is the error of Start, if there was one.
func (k mover) judgeTransfer(ctx context.Context, plan movePlan, startErr error) (command.Verdict, error) {
	volume := plan.Disks[0].Volume
	lock, err := k.Locks.Show(ctx, volume)
	if err != nil {
		return command.Verdict{}, err
	}
	if lock.Known == api.KnownUnknown || lock.Converting {
		return deps.NotYet("cannot determine which host holds %s: %s", volume, lock.Problem), nil
	}

	var holders []string
	for _, host := range lock.Hosts {
		if host.Host == plan.ToHost && host.Mode == string(model.ModeEX) {
			return deps.Done("the lock of %s is on %s", volume, plan.ToHost), nil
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
		return deps.NotDone("cannot transfer the lock of %s to %s: %v; %s", volume, plan.ToHost, startErr, state), nil
	}
	return deps.NotDone("the lock of %s is not on %s: %s", volume, plan.ToHost, state), nil
}
