package guest

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/rpc"
)

var errTargetTaken = refuse.InUse("another command has given its target to another disk meanwhile; repeat the command")

// addToGuest attaches the disk to the running guest, or inserts the medium.
func (k guestAttach) addToGuest(ctx context.Context, p attachPlan) error {
	if p.changesMedium() {
		return changeLiveMedium(ctx, k.Deps, p.UUID, p.disk())
	}
	return k.Virt.AttachDisk(ctx, p.UUID, k.newDisk(ctx, p), rpc.InGuest)
}

// newDisk describes the disk with what the hosts allow of its discard settings.
func (k guestAttach) newDisk(ctx context.Context, p attachPlan) rpc.Disk {
	disk := p.disk()
	if disk.Format == "qcow2" && !disk.ReadOnly {
		disk.Risk = k.Editor().AskQEMUs(ctx, p.UUID).PossibleRisk()
	}
	return disk
}

// addToDefinition adds the disk or medium to this host's definition. The other hosts get it when the command completes.
func (k guestAttach) addToDefinition(ctx context.Context, key string, p attachPlan) error {
	add := definition.Drive(p.Target, p.Volume, func(turn *definition.Turn) error {
		if p.changesMedium() {
			return changeDefinedMedium(ctx, k.Deps, turn, p.UUID, p.disk())
		}
		isPresent, err := k.checkPlace(p)
		if err != nil || isPresent {
			return err
		}
		return turn.Attach(ctx, k.newDisk(ctx, p))
	})
	return k.Editor().Edit(ctx, key, p.guest(), add.Tentative())
}

// checkPlace repeats under the lock what the plan has found: that neither the target nor the volume is in the definition. Another
// command may have made the very same change, which is no error.
func (k guestAttach) checkPlace(p attachPlan) (isPresent bool, _ error) {
	dom, err := k.Local().Definition(p.Guest, p.UUID)
	if err != nil {
		return false, err
	}
	if dom == nil {
		return false, refuse.InUse("it is no longer defined on %s", k.Host)
	}

	for _, disk := range dom.Disks {
		if !disk.Drive() {
			continue
		}
		isSame, err := k.GuestDisks().IsAt(disk.Source, p.Volume, p.ID)
		if err != nil && disk.Target == p.Target {
			return false, err
		}
		switch {
		case isSame && disk.Target == p.Target:
			return true, nil
		case isSame && !p.ReadOnly:
			return false, refuse.InUse("another command has attached it as disk %s meanwhile", disk.Target)
		case disk.Target == p.Target:
			return false, errTargetTaken
		}
	}
	return false, nil
}

// restoreDefinition reverts addToDefinition. The record of a registered guest may have the disk already.
func (k guestAttach) restoreDefinition(ctx context.Context, key string, p attachPlan) error {
	restore := definition.Drive(p.Target, p.Volume, func(turn *definition.Turn) error {
		if p.changesMedium() {
			return turn.SetDrive(ctx, p.PreviousDrive)
		}
		return turn.Detach(ctx, p.disk())
	})
	return k.Editor().Edit(ctx, key, p.guest(), restore.Unsent())
}

// removeFromGuest detaches the disk from the running guest, or ejects the medium.
func (k guestDetach) removeFromGuest(ctx context.Context, p detachPlan) error {
	if p.Eject {
		return changeLiveMedium(ctx, k.Deps, p.UUID, rpc.Disk{Target: p.Target})
	}
	return k.Virt.DetachDisk(ctx, p.UUID, p.disk(), rpc.InGuest)
}

// removeFromDefinition removes the disk or medium from this host's definition. The other hosts follow when the command completes.
func (k guestDetach) removeFromDefinition(ctx context.Context, key string, p detachPlan) error {
	remove := definition.Drive(p.Target, p.Volume, func(turn *definition.Turn) error {
		if p.Eject {
			return changeDefinedMedium(ctx, k.Deps, turn, p.UUID, rpc.Disk{Target: p.Target})
		}
		return turn.Detach(ctx, p.disk())
	})
	return k.Editor().Edit(ctx, key, p.guest(), remove.Tentative())
}

// spreadDrive gives the other hosts a drive as this one has it, and ends the lock of the definition. The command has succeeded
// here, so a failure is a warning.
func spreadDrive(ctx context.Context, d deps.Deps, key string, guest definition.Guest, target, volume string) error {
	if err := d.Editor().Edit(ctx, key, guest, definition.DriveAsHere(target, volume)); err != nil {
		api.Warn(ctx, api.WarnNotUpdated, "", "the other hosts were not updated yet: %v", err)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	d.Editor().Unlock(ctx, key, guest)
	return nil
}

// changeLiveMedium inserts a medium into the drive medium.Target of a running guest, or ejects it if medium.Device is empty.
func changeLiveMedium(ctx context.Context, d deps.Deps, uuid string, medium rpc.Disk) error {
	// The engine releases only volumes that it has seen in the running guest.
	if err := d.Engine.SyncHolds(ctx, uuid); err != nil {
		d.Log.Warn("cannot reconcile a guest before changing its medium", "uuid", uuid, "err", err)
	}
	element, err := driveWith(ctx, d, uuid, medium, rpc.InGuest)
	if err != nil {
		return err
	}
	return d.Virt.UpdateDrive(ctx, uuid, element, rpc.InGuest)
}

// changeDefinedMedium is changeLiveMedium for the definition.
func changeDefinedMedium(ctx context.Context, d deps.Deps, turn *definition.Turn, uuid string, medium rpc.Disk) error {
	element, err := driveWith(ctx, d, uuid, medium, rpc.InDefinition)
	if err != nil {
		return err
	}
	return turn.SetDrive(ctx, element)
}

// driveWith returns the <disk> element that a drive has with a medium.
func driveWith(ctx context.Context, d deps.Deps, uuid string, medium rpc.Disk, where rpc.Where) (string, error) {
	element, err := d.Virt.Drive(ctx, uuid, medium.Target, where)
	if err != nil {
		return "", err
	}
	return rpc.WithMedium(element, medium)
}
