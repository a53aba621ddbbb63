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

// intend stores the plan in the guest's record, before any tag keeps the guest from starting.
func (k mover) intend(ctx context.Context, w activation.Work, p movePlan) (deps.Intent, error) {
	var volumes []string
	for _, d := range p.Disks {
		volumes = append(volumes, d.Dest, d.Volume)
	}
	return k.Intents().Intend(ctx, w, p.Owner, api.KindVolumeMove, p, volumes)
}

// pivot switches the disks that have a synchronized copy. It first tags both volumes of each, so that no guest can start
// until the result is known: the source becomes free as soon as the guest leaves it.
func (k mover) pivot(ctx context.Context, w activation.Work, p movePlan, disks []observedDisk) error {
	ready := slices.DeleteFunc(slices.Clone(disks), func(d observedDisk) bool { return !d.mirror })
	if len(ready) > 0 {
		if _, err := k.intend(ctx, w, p); err != nil {
			return err
		}
	}
	var targets []string
	for _, d := range ready {
		if err := k.markPivot(ctx, w, d.moveDisk, d.dst); err != nil {
			return err
		}
		if err := k.retagSource(ctx, w, d.moveDisk, d.outdatedTags(), nil); err != nil {
			return err
		}
		targets = append(targets, d.target())
	}
	if err := k.commitSwitch(ctx, w, p, disks, targets); err != nil {
		return err
	}
	for _, d := range disks {
		if d.disk != onDest && slices.Contains(targets, d.target()) {
			return deps.Undetermined("waiting for libvirt to record the pivot of disk %s", d.target())
		}
	}
	return nil
}

// commitSwitch pivots some disks, records all that are on their destinations and resumes the guest. It updates disks.
func (k mover) commitSwitch(ctx context.Context, w activation.Work, p movePlan, disks []observedDisk, targets []string) (err error) {
	intent := deps.Intent{Intent: &record.Intent{}}
	s := deps.Switch{Virt: k.Virt, Gate: k.Engine, Guests: k.Guests, Log: k.Log, UUID: p.UUID}
	if k.Intents().HoldsRecord(w, p.Owner.UUID) {
		if intent, err = k.intend(ctx, w, p); err != nil {
			return err
		}
		s.Paused, s.Save = &intent.Paused, intent.Save
	} else if len(targets) == 0 {
		return nil
	}
	return s.Run(ctx, targets, func(ctx context.Context) error {
		for i := range disks {
			if err := k.noteSwitch(ctx, p, &disks[i], intent); err != nil {
				return err
			}
		}
		if err := intent.Save(ctx); err != nil {
			return err
		}
		for _, d := range disks { // only now, because QEMU may reopen a source file by name during the pivot
			if d.disk == onDest && d.fromFile() && d.dst.incomplete {
				// Complete repeats it, when the guest no longer waits.
				tolerate.Log(ctx, "mark a moved file as superseded", k.supersede(ctx, w, d.moveDisk))
			}
		}
		return nil
	})
}

// noteSwitch observes a disk after libvirt has processed all earlier requests, including a pivot that timed out.
func (k mover) noteSwitch(ctx context.Context, p movePlan, d *observedDisk, intent deps.Intent) (err error) {
	if d.diskStatus, err = k.observe(p, d.moveDisk, d.dst.ID); err == nil && d.mirror && intent.Paused {
		job, unanswered := k.Virt.BlockJob(ctx, p.UUID, d.target())
		if !job.Found {
			err = cmp.Or(unanswered, deps.Undetermined("waiting for libvirt to record the pivot of disk %s", d.target()))
		}
	}
	if d.disk == onDest && !slices.Contains(intent.Switched, d.Dest) {
		intent.Switched = append(intent.Switched, d.Dest)
	}
	return err
}
