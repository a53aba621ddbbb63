package migrate

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
)

// planOffline plans a cold migration, which moves the definition and any retained locks. A free volume needs no lock
// until the guest starts.
func (k Migration) planOffline(ctx context.Context, plan MigrationPlan) (command.Plan, error) {
	guest, err := k.Lookup().Resolve(ctx, plan.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if err := guest.CheckCurrent(); err != nil {
		return command.Plan{}, err
	}
	if err := k.checkAllowed(ctx, guest.UUID, plan); err != nil {
		return command.Plan{}, err
	}
	dom, isRunning, err := k.coldGuest(ctx, plan)
	if err != nil {
		return command.Plan{}, err
	}
	plan.UUID = dom.UUID
	plan.Persistent = true

	plan.Defined, err = k.checkDestination(ctx, plan)
	if err != nil {
		return command.Plan{}, err
	}
	if err := guest.CheckNotSaved(); err != nil {
		return command.Plan{}, err
	}
	if err := guest.CheckNotStale(); err != nil {
		return command.Plan{}, err
	}
	var stop command.RequiredStop
	if isRunning { // so this host has the newest state
		stop = command.RequiredStop{Guest: plan.Guest, Obstacle: k.stillRunning(plan)}
	} else if err := k.Registry.States().Fetch(ctx, plan.Guest); err != nil {
		return command.Plan{}, err
	}
	stateRows, err := k.preflight(ctx, &plan, dom)
	if err != nil {
		return command.Plan{}, err
	}

	targets, lockRows, err := k.planLockTransfers(ctx, &plan, dom)
	if err != nil {
		return command.Plan{}, err
	}
	plan.URI, err = k.destinationURI(ctx, plan)
	if err != nil {
		return command.Plan{}, err
	}
	return command.Plan{Targets: targets, Record: plan, Backend: true, Volumes: append(lockRows, stateRows...), Stop: stop}, nil
}

// coldGuest returns the guest's definition on this host, or the reason why it cannot be migrated cold. Only a preview accepts a
// running guest, and only if stopping it would suffice.
func (k Migration) coldGuest(ctx context.Context, plan MigrationPlan) (dom *domain.Domain, isRunning bool, err error) {
	dom, isRunning, err = k.Local().Find(plan.Guest)
	if err != nil {
		return nil, false, err
	}
	if !isRunning {
		return dom, false, k.checkCold(plan, dom)
	}
	if !command.AssumesStop(ctx) {
		return nil, true, k.stillRunning(plan)
	}

	defined, err := k.Local().Defined(plan.Guest)
	if err != nil {
		return nil, true, err
	}
	if defined == nil || k.checkCold(plan, defined) != nil {
		return nil, true, k.stillRunning(plan)
	}
	return defined, true, nil
}

func (k Migration) stillRunning(plan MigrationPlan) error {
	return refuse.InUse("guest %s is running on %s; shut it down, or omit --offline", plan.Guest, k.Host)
}

// checkCold refuses a definition that cannot be migrated cold.
func (k Migration) checkCold(plan MigrationPlan, dom *domain.Domain) error {
	switch {
	case dom.Saved:
		return refuse.SavedImage(plan.Guest, k.Host, "its disks")
	case k.Registry.Registered(dom.UUID):
		return refuse.BadRequest("guest %s is registered, so %s already has its definition and state; run %s, or unregister it first",
			plan.Guest, plan.To, api.Advise("virtlvm guest start %s --on %s", plan.Guest, plan.To))
	case dom.Err != nil:
		return refuse.Unsupported("cannot migrate %s: %v", plan.Guest, dom.Err)
	case plan.AutoConverge:
		return refuse.BadRequest("guest %s is shut off; --auto-converge applies only to live migration", plan.Guest)
	}
	return nil
}

// planLockTransfers records in the plan the volumes that the guest locks exclusively. It returns the targets of the command,
// which are the guest and those volumes, and the volumes' rows for --plan.
func (k Migration) planLockTransfers(
	ctx context.Context, plan *MigrationPlan, dom *domain.Domain,
) ([]command.Target, []api.PlannedVolume, error) {
	targets := []command.Target{command.GuestTarget(plan.UUID, plan.Guest)}
	var rows []api.PlannedVolume
	for _, disk := range dom.Disks {
		volume, managed, err := k.GuestDisks().VolumeOf(ctx, dom, disk)
		if err != nil {
			if disk.Source.Optional {
				continue
			}
			return nil, nil, err
		}
		sharedByNature := disk.Role.Mode() != model.ModeEX || volume.HasTag(model.TagShared)
		if !managed || sharedByNature {
			continue
		}

		reason, err := k.transferReason(ctx, *plan, volume)
		if err != nil {
			return nil, nil, err
		}
		plan.Volumes = append(plan.Volumes, volume.Name())
		targets = append(targets, command.VolumeTarget(volume, false))
		rows = append(rows, api.PlannedVolume{
			Volume: volume.Name(),
			Guest:  plan.Guest,
			Disk:   disk.Target,
			Tier:   api.TierTransfer,
			To:     plan.To,
			Reason: reason,
		})
	}
	return targets, rows, nil
}

// transferReason describes, for --plan, what happens to the lock of a volume. It fails if the lock cannot be transferred.
func (k Migration) transferReason(ctx context.Context, plan MigrationPlan, volume model.Volume) (string, error) {
	const isFree = "shared volume group; the lock is free and is acquired when the guest starts"
	isVolume := func(hold model.Hold) bool { return hold.Volume == volume.ID }
	if command.AssumesStop(ctx) && slices.ContainsFunc(k.Engine.HoldsBy(plan.UUID), isVolume) {
		return isFree, nil // once the guest has been stopped
	}

	lock, err := k.Locks.Show(ctx, volume.Name())
	if err != nil {
		return "", err
	}
	reason, err := managedlv.TransferReason(lock, plan.To)
	if err != nil {
		return "", err
	}
	if !isHeld(lock) {
		return isFree, nil
	}
	return reason, nil
}
