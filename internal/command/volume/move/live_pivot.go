package move

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// storeIntent stores the plan in the guest's record, before any tag keeps the guest from starting.
func (k mover) storeIntent(ctx context.Context, work activation.Work, plan movePlan) (deps.Intent, error) {
	var volumes []string
	for _, disk := range plan.Disks {
		volumes = append(volumes, disk.Dest, disk.Volume)
	}
	return k.Intents().Intend(ctx, work, plan.Owner, api.KindVolumeMove, plan, volumes)
}

// pivot switches the disks that have a synchronized copy. It first tags both volumes of each, so that no guest can start
// until the result is known: the source becomes free as soon as the guest leaves it.
func (k mover) pivot(ctx context.Context, work activation.Work, plan movePlan, disks []liveDisk) error {
	ready := slices.DeleteFunc(slices.Clone(disks), func(disk liveDisk) bool { return !disk.mirroring })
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
		targets = append(targets, disk.target())
	}
	if err := k.commitSwitch(ctx, work, plan, disks, targets); err != nil {
		return err
	}
	for _, disk := range disks {
		if disk.location != onDest && slices.Contains(targets, disk.target()) {
			return deps.Undetermined("waiting for libvirt to record the pivot of disk %s", disk.target())
		}
	}
	return nil
}

// commitSwitch pivots some disks, records all that are on their destinations and resumes the guest. It updates disks.
func (k mover) commitSwitch(ctx context.Context, work activation.Work, plan movePlan, disks []liveDisk, targets []string) (err error) {
	intent := deps.Intent{Intent: &record.Intent{}}
	s := deps.Switch{Virt: k.Virt, Gate: k.Engine, Guests: k.Guests, Log: k.Log, UUID: plan.UUID}
	if k.Intents().HoldsRecord(work, plan.Owner.UUID) {
		if intent, err = k.storeIntent(ctx, work, plan); err != nil {
			return err
		}
		s.Paused, s.Save = &intent.Paused, intent.Save
	} else if len(targets) == 0 {
		return nil
	}
	return s.Run(ctx, targets, func(ctx context.Context) error {
		for i := range disks {
			if err := k.noteSwitch(ctx, plan, &disks[i], intent); err != nil {
				return err
			}
		}
		if err := intent.Save(ctx); err != nil {
			return err
		}
		for _, disk := range disks { // only now, because QEMU may reopen a source file by name during the pivot
			if disk.location == onDest && disk.fromFile() && disk.dst.incomplete {
				// Complete repeats it, when the guest no longer waits.
				tolerate.Log(ctx, "mark a moved file as superseded", k.supersede(ctx, work, disk.moveDisk))
			}
		}
		return nil
	})
}

// noteSwitch observes a disk after libvirt has processed all earlier requests, including a pivot that timed out.
func (k mover) noteSwitch(ctx context.Context, plan movePlan, disk *liveDisk, intent deps.Intent) (err error) {
	if disk.diskStatus, err = k.observeLive(plan, disk.moveDisk, disk.dst.ID); err == nil && disk.mirroring && intent.Paused {
		job, unanswered := k.Virt.BlockJob(ctx, plan.UUID, disk.target())
		if !job.Found {
			err = cmp.Or(unanswered, deps.Undetermined("waiting for libvirt to record the pivot of disk %s", disk.target()))
		}
	}
	if disk.location == onDest && !slices.Contains(intent.Switched, disk.Dest) {
		intent.Switched = append(intent.Switched, disk.Dest)
	}
	return err
}
