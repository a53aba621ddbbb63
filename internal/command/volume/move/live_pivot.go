package move

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/intents"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
)

// storeIntent stores the plan in the guest's record, or returns the intent that the command has stored earlier. It must
// precede any tag that keeps the guest from starting.
func (k mover) storeIntent(ctx context.Context, work activation.Owner, plan movePlan) (intents.Intent, error) {
	var volumes []string // a missing record is created beside one of these
	for _, disk := range plan.Disks {
		volumes = append(volumes, disk.Dest, disk.Volume)
	}
	return k.Intents().Intend(ctx, work, plan.Owner, api.KindVolumeMove, plan, volumes)
}

// pivot switches the disks that have a synchronized mirror, and updates the status in disks. It first tags both volumes
// of each, so that no guest can start until the result is known: the source becomes free as soon as the guest leaves it.
func (k mover) pivot(ctx context.Context, work activation.Owner, plan movePlan, disks []liveDisk) error {
	var ready []liveDisk
	for _, disk := range disks {
		if disk.mirroring {
			ready = append(ready, disk)
		}
	}
	if len(ready) > 0 {
		if _, err := k.storeIntent(ctx, work, plan); err != nil {
			return err
		}
	}

	var targets []string
	for _, disk := range ready {
		if err := k.markPivot(ctx, work, disk.moveDisk, disk.dst); err != nil {
			return err
		}
		if err := k.retagSource(ctx, work, disk.moveDisk, disk.outdatedTags(), nil); err != nil {
			return err
		}
		if disk.fromDevice() {
			if err := (sourceDevice{mover: k, work: work, disk: disk.moveDisk}).supersedeLive(ctx); err != nil {
				return err
			}
		}
		targets = append(targets, disk.target())
	}

	if err := k.commitSwitch(ctx, work, plan, disks, targets); err != nil {
		return err
	}
	for _, disk := range disks {
		if disk.location != onDest && slices.Contains(targets, disk.target()) {
			return pivotNotRecorded(disk.target())
		}
	}
	return nil
}

func pivotNotRecorded(target string) error {
	return refuse.Undetermined("waiting for libvirt to record the pivot of disk %s", target)
}

// commitSwitch pivots the disks with the given targets, records all disks that are on their destinations, and resumes
// the guest. It updates the status in disks. Without targets, it only finishes what an earlier attempt has begun.
func (k mover) commitSwitch(ctx context.Context, work activation.Owner, plan movePlan, disks []liveDisk, targets []string) error {
	holdsRecord := k.Intents().HoldsRecord(work, plan.Owner.UUID)
	if !holdsRecord && len(targets) == 0 {
		return nil
	}

	switcher := guestdisk.Switch{Virt: k.Virt, Gate: k.Engine, Guests: k.Guests, Log: k.Log, UUID: plan.UUID}
	intent := intents.Intent{Intent: &record.Intent{}} // without a record, saving it does nothing
	if holdsRecord {
		stored, err := k.storeIntent(ctx, work, plan)
		if err != nil {
			return err
		}
		intent = stored
		switcher.Paused = &intent.Paused
		switcher.Save = intent.Save
	}

	return switcher.Run(ctx, targets, func(ctx context.Context) error {
		return k.recordSwitch(ctx, work, plan, disks, intent)
	})
}

// recordSwitch saves in the intent which disks are on their destinations. It runs before the guest is resumed.
func (k mover) recordSwitch(ctx context.Context, work activation.Owner, plan movePlan, disks []liveDisk, intent intents.Intent) error {
	for i := range disks {
		if err := k.noteSwitch(ctx, plan, &disks[i], intent); err != nil {
			return err
		}
	}
	if err := intent.Save(ctx); err != nil {
		return err
	}

	// Source files are renamed only now, because QEMU may reopen one by its name during the pivot.
	for _, disk := range disks {
		isRenamed := disk.fromFile() && !disk.fromDevice()
		if isRenamed && disk.location == onDest && disk.dst.incomplete {
			// completeLive repeats this, when the guest no longer waits.
			tolerate.Log(ctx, "mark a moved file as superseded", k.supersede(ctx, work, disk.moveDisk))
		}
	}
	return nil
}

// noteSwitch updates the status of a disk, and adds the disk to the intent if it is on its destination. For a paused
// guest, it succeeds only after libvirt has processed all earlier requests, including a pivot that timed out.
func (k mover) noteSwitch(ctx context.Context, plan movePlan, disk *liveDisk, intent intents.Intent) error {
	status, err := k.observeLive(plan, disk.moveDisk, disk.dst.ID)
	if err != nil {
		return err
	}
	disk.diskStatus = status
	if disk.location == onDest && !slices.Contains(intent.Switched, disk.Dest) {
		intent.Switched = append(intent.Switched, disk.Dest)
	}
	if !disk.mirroring || !intent.Paused {
		return nil
	}

	// The status file still shows the mirror. If libvirt no longer has it, the file is out of date.
	blockJob, err := k.Virt.BlockJob(ctx, plan.UUID, disk.target())
	if blockJob.Found {
		return nil
	}
	if err != nil {
		return err
	}
	return pivotNotRecorded(disk.target())
}
