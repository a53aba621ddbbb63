package move

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// liveDisk is a disk with its current state and destination.
type liveDisk struct {
	moveDisk
	diskStatus
	dst destState
}

// finishLive concludes a live move. The running guest's disks decide the outcome or, if it has stopped, its
// definition, which libvirt updates at the pivot. No disk pivots until all are synchronized.
func (k mover) finishLive(ctx context.Context, cmd command.Command, plan movePlan, status command.Status) (command.Verdict, error) {
	var disks []liveDisk
	copies, behind, ended, pivoted := 0, 0, 0, 0
	for _, disk := range plan.Disks {
		dst, err := k.observeDest(ctx, cmd.Key, disk)
		if err != nil {
			return command.Verdict{}, err
		}
		at, err := k.observeLive(plan, disk, dst.ID)
		if err != nil {
			return command.Verdict{}, err
		}
		disks = append(disks, liveDisk{disk, at, dst})
		switch {
		case at.foreignJob:
			return deps.NotYet("waiting for another block job on disk %s of guest %s to finish", disk.target(), plan.Guest), nil
		case at.mirroring && disk.toFile() && !dst.exists: // QEMU keeps writing to a deleted file
			return deps.NotYet("%s has become unavailable", disk.Dest), k.Virt.AbortBlockJob(ctx, plan.UUID, disk.target())
		case at.mirroring && !at.synchronized:
			copies, behind = copies+1, behind+1
		case at.mirroring:
			copies++
		case at.location == onSource:
			ended++
		case at.location == onDest:
			pivoted++
		}
	}
	if behind > 0 || copies > 0 && pivoted == 0 && (cmd.Cancelled != "" || ended > 0) {
		if err := k.commitSwitch(ctx, plan.work(cmd.Key), plan, disks, nil); err != nil { // an earlier attempt may have paused the guest
			return command.Verdict{}, err
		}
	}
	switch {
	case copies > 0 && pivoted == 0 && (cmd.Cancelled != "" || ended > 0):
		return deps.NotYet("the copy of %s is being aborted", sourceNames(plan.Disks)), k.abortMirrors(ctx, plan)
	case behind > 0:
		return deps.NotYet("the copy of %s is not synchronized yet", sourceNames(plan.Disks)), nil
	}
	return k.settleDisks(ctx, cmd, plan, disks, status)
}

// settleDisks pivots the synchronized disks, then completes or rolls back each disk.
func (k mover) settleDisks(ctx context.Context, cmd command.Command, plan movePlan, disks []liveDisk, status command.Status) (command.Verdict, error) {
	var moved, notes []string
	var failed []moveDisk
	var defined redefinition
	why := ""
	// Pivot all disks first: a guest's locks are not released while it has a block job.
	if err := k.pivot(ctx, plan.work(cmd.Key), plan, disks); err != nil {
		return command.Verdict{}, err
	}
	for _, disk := range disks {
		complete, reason, err := k.judgeArrival(ctx, disk, cmd.Key)
		switch {
		case err != nil:
			return command.Verdict{}, err
		case complete:
			wait, err := k.completeLive(ctx, cmd, plan, disk, &defined)
			if err != nil || wait != "" {
				return deps.NotYet("%s", wait), err
			}
			moved = append(moved, fmt.Sprintf("disk %s of guest %s is on %s; %s", disk.target(), plan.Guest, disk.Dest, disk.leftoverNote(cmd.Key, "is inactive and tagged")))
		case reason == "":
			return deps.NotYet("%s, and it cannot be determined whether %s or %s has the current data; check both and the guest's definition, then run 'virtlvm command resolve'", disk.location, disk.Volume, disk.Dest), nil
		default:
			if late, err := k.beginsLate(ctx, plan, disk); err != nil || late {
				return deps.NotYet("libvirt has only just started to copy %s", disk.Volume), err
			}
			note, err := k.rollBack(ctx, plan.work(cmd.Key), disk)
			if err != nil {
				return command.Verdict{}, err
			}
			failed, notes, why = append(failed, disk.moveDisk), append(notes, note), reason
		}
	}
	if len(failed) == 0 {
		return defined.verdict(strings.Join(moved, "; ")), nil
	}
	switch {
	case cmd.Cancelled != "":
		why = cmd.Cancellation()
	case status.Began != nil:
		why = status.Began.Error()
	}
	if len(moved) > 0 {
		notes = append(notes, "; however, "+strings.Join(moved, "; ")+defined.notes)
	}
	return deps.NotDone("cannot move %s: %s; guest %s continues to use %s%s", fromTo(failed), why, plan.Guest, sourceNames(failed), strings.Join(notes, "")), nil
}

// judgeArrival reports whether a disk without a block copy is on its destination. If not, why is the reason, or "" if the
// location cannot be determined.
func (k mover) judgeArrival(ctx context.Context, disk liveDisk, key string) (is bool, why string, err error) {
	made := disk.dst.created
	switch {
	case disk.location == onDest:
		return true, "", nil
	case disk.location == onSource && disk.toFile():
		return false, "the block copy ended before it was synchronized (check that the destination is available and has free space)", nil
	case disk.location == onSource:
		return false, "the block copy ended before it was synchronized", nil
	case disk.dst.undone():
		return false, "the guest stopped before it had switched", nil
	case made && !disk.dst.incomplete:
		return true, "", nil // complete removed the tag; the guest has since stopped or migrated
	case !made:
		// The source is tagged at the pivot, so the destination was current and was removed later.
		src, err := k.observeSource(ctx, key, disk.moveDisk)
		if err != nil || src.superseded {
			return false, "", err
		}
	}
	at, _, err := k.definedAt(disk.moveDisk, disk.Users[0], disk.dst.ID)
	switch {
	case err == nil && disk.dst.pivot && at != onDest && k.sourceCurrent(ctx, key, disk.moveDisk):
	case err != nil || disk.dst.pivot:
		return err == nil && at == onDest, "", err
	case made && at == onDest:
		// An operator has pivoted the disk, or changed the definition.
		return false, "", nil
	}
	return false, fmt.Sprintf("%s, and the copy was never synchronized", disk.location), nil
}

// beginsLate reports whether libvirt has a block copy that the status file does not show yet. libvirt answers the
// query only after an earlier request that timed out has finished.
func (k mover) beginsLate(ctx context.Context, plan movePlan, disk liveDisk) (bool, error) {
	if disk.location != onSource {
		return false, nil
	}
	job, err := k.Virt.BlockJob(ctx, plan.UUID, disk.target())
	if deps.OutcomeUnknown(ctx, err) {
		return false, err
	}
	return err == nil && job.Found && job.Copy, nil
}

// completeLive updates the tags, locks and definitions after a pivot.
func (k mover) completeLive(ctx context.Context, cmd command.Command, plan movePlan, disk liveDisk, defined *redefinition) (wait string, err error) {
	work := plan.work(cmd.Key)
	// An operator may have pivoted. Once the destination is complete, the source may have been reused.
	if disk.dst.incomplete {
		if err := k.supersede(ctx, work, disk.moveDisk); err != nil {
			return "", err
		}
	}
	if err := k.Engine.Settle(ctx, plan.UUID); err != nil {
		return "", err
	}
	at, err := k.observeLive(plan, disk.moveDisk, disk.dst.ID)
	if err != nil {
		return "", err
	}
	if at.location == onDest && !disk.toFile() && !k.heldBy(disk.dst.ID, plan.UUID) {
		return fmt.Sprintf("guest %s does not hold the lock on %s yet", plan.Guest, disk.Dest), nil
	}
	if err := k.markComplete(ctx, work, plan, disk.moveDisk, disk.dst, defined); err != nil || disk.fromFile() {
		return "", err
	}
	src, err := k.observeSource(ctx, cmd.Key, disk.moveDisk)
	if err != nil || !src.exists {
		return "", err
	}
	a, err := k.Engine.StateOf(ctx, src.Volume)
	if err == nil && !a.Is(model.ModeOff) {
		wait = fmt.Sprintf("the source %s is still %s on %s", disk.Volume, a, k.Host)
	}
	return wait, err
}

func (k mover) heldBy(id model.VolumeID, uuid string) bool {
	return slices.ContainsFunc(k.Engine.HoldsOf(id), func(hold model.Hold) bool { return hold.Owner == uuid && hold.Phase == model.PhaseHeld })
}

// rollBack leaves the guest as it is and removes the destination. The source loses its superseded tag only if this
// command set it, because another move may have done so while this host was down.
func (k mover) rollBack(ctx context.Context, work activation.Work, disk liveDisk) (note string, err error) {
	if disk.dst.pivot || disk.toFile() && disk.location == onSource {
		if err := k.retagSource(ctx, work, disk.moveDisk, nil, disk.outdatedTags()); err != nil {
			return "", err
		}
	}
	if err := k.undoDefinition(ctx, disk.moveDisk, disk.dst); err != nil {
		return "", err
	}
	// End the guest's hold on the destination.
	if err := k.Engine.Settle(ctx, work.Guest); err != nil {
		return "", err
	}
	return k.output(work, disk.moveDisk).Discard(ctx)
}
