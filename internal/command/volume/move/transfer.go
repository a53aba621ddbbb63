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
		Targets: []command.Target{deps.VolumeTarget(src, false)}, Record: plan,
		Volumes: []api.PlannedVolume{{Volume: src.Name(), Tier: plan.Tier, To: plan.ToHost, Reason: reason}},
	}, nil
}

// judgeTransfer determines the outcome of a transfer from the lease.
func (k mover) judgeTransfer(ctx context.Context, plan movePlan, began error) (command.Verdict, error) {
	volume := plan.Disks[0].Volume
	lock, err := k.Locks.Show(ctx, volume)
	if err != nil {
		return command.Verdict{}, err
	}
	if lock.Known == api.KnownUnknown || lock.Converting {
		return deps.NotYet("cannot determine which host holds %s: %s", volume, lock.Problem), nil
	}
	var others []string
	for _, h := range lock.Hosts {
		switch {
		case h.Mode == string(model.ModeOff):
		case h.Host == plan.ToHost && h.Mode == string(model.ModeEX):
			return deps.Done("the lock of %s is on %s", volume, plan.ToHost), nil
		default:
			others = append(others, h.Host)
		}
	}
	has := "the lock is free"
	if len(others) > 0 {
		has = strings.Join(others, ", ") + " holds it"
	}
	if began != nil {
		return deps.NotDone("cannot transfer the lock of %s to %s: %v; %s", volume, plan.ToHost, began, has), nil
	}
	return deps.NotDone("the lock of %s is not on %s: %s", volume, plan.ToHost, has), nil
}
