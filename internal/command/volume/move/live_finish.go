package move

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/engine/activation"
)

// liveDisk is a disk of a live move, with its state in the guest and the state of its destination.
type liveDisk struct {
	moveDisk
	diskStatus
	dst destState
}

// livePhase is the state of all mirrors of a move together.
type livePhase int

const (
	phaseCopying   livePhase = iota // a mirror is not synchronized yet
	phaseAborting                   // the move was cancelled or a mirror has failed, and no disk has pivoted
	phaseSwitching                  // every remaining mirror is synchronized, or none remains
)

func livePhaseOf(disks []liveDisk, cancelled bool) livePhase {
	var anyMirroring, anyBehind, anyFailed, anyPivoted bool
	for _, disk := range disks {
		switch {
		case disk.mirroring:
			anyMirroring = true
			anyBehind = anyBehind || !disk.synchronized
		case disk.location == onSource:
			anyFailed = true
		case disk.location == onDest:
			anyPivoted = true
		}
	}

	canAbort := anyMirroring && !anyPivoted
	shouldAbort := cancelled || anyFailed
	switch {
	case canAbort && shouldAbort:
		return phaseAborting
	case anyBehind:
		return phaseCopying
	}
	return phaseSwitching
}

// finishLive concludes a live move. The running guest's disks decide the outcome or, if it has stopped, its
// definition, which libvirt updates at the pivot. No disk pivots until all are synchronized.
func (k mover) finishLive(ctx context.Context, r *kind.Attempt, plan movePlan) error {
	var disks []liveDisk
	for _, disk := range plan.Disks {
		dst, err := k.observeDest(ctx, r.Key, disk)
		if err != nil {
			return err
		}
		inGuest, err := k.observeLive(plan, disk, dst.ID)
		if err != nil {
			return err
		}

		if inGuest.foreignJob {
			return kind.Undecided("waiting for another block job on disk %s of guest %s to finish", disk.target(), plan.Guest)
		}
		fileIsGone := disk.toFile() && !dst.exists
		if inGuest.mirroring && fileIsGone { // QEMU keeps writing to a deleted file
			if err := k.Virt.AbortBlockJob(ctx, plan.UUID, disk.target()); err != nil {
				return err
			}
			return kind.Undecided("%s has become unavailable", disk.Dest)
		}
		disks = append(disks, liveDisk{moveDisk: disk, diskStatus: inGuest, dst: dst})
	}

	phase := livePhaseOf(disks, r.Cancelled != "")
	if phase == phaseSwitching {
		return k.switchOrRollBack(ctx, r, plan, disks)
	}

	// An earlier attempt may have paused the guest. A switch of no disks resumes it.
	if err := k.commitSwitch(ctx, plan.work(r.Key), plan, disks, nil); err != nil {
		return err
	}
	if phase == phaseAborting {
		if err := k.abortMirrors(ctx, plan); err != nil {
			return err
		}
		return kind.Undecided("the copy of %s is being aborted", sourceNames(plan.Disks))
	}
	return kind.Undecided("the copy of %s is not synchronized yet", sourceNames(plan.Disks))
}

// switchOrRollBack pivots the synchronized disks, then completes or rolls back each disk.
func (k mover) switchOrRollBack(ctx context.Context, r *kind.Attempt, plan movePlan, disks []liveDisk) error {
	// Pivot all disks first: a guest's locks are not released while it has a block job.
	work := plan.work(r.Key)
	if err := k.pivot(ctx, work, plan, disks); err != nil {
		return err
	}

	var result liveResult
	for _, disk := range disks {
		outcome, reason, err := k.judgeArrival(ctx, disk, r.Key)
		if err != nil {
			return err
		}

		switch outcome {
		case arrivalUnknown:
			return kind.Undecided("%s, and it cannot be determined whether %s or %s has the current data; "+
				"check both and the guest's definition, then run 'virtlvm command resolve ID'", disk.location, disk.Volume, disk.Dest)

		case arrived:
			wait, err := k.completeLive(ctx, r.Command, plan, disk, &result.defined)
			if err != nil {
				return err
			}
			if wait != "" {
				return kind.Undecided("%s", wait)
			}
			result.moved = append(result.moved, api.Textf("disk %s of guest %s is on %s", disk.target(), plan.Guest, disk.Dest))
			result.moved = append(result.moved, plan.leftoverNotes(disk.moveDisk, r.Key, "is inactive and marked")...)

		case notArrived:
			late, err := k.beginsLate(ctx, plan, disk)
			if err != nil {
				return err
			}
			if late {
				return kind.Undecided("libvirt has only just started to copy %s", disk.Volume)
			}
			note, err := k.rollBack(ctx, work, disk)
			if err != nil {
				return err
			}
			result.failed = append(result.failed, disk.moveDisk)
			result.notes = append(result.notes, note)
			result.reason = reason
		}
	}
	return result.outcome(r, plan)
}

// liveResult collects what has become of the disks of a live move.
type liveResult struct {
	moved   []api.Text   // the clauses about the disks that are on their destinations
	defined redefinition // the update of the definitions for those disks
	failed  []moveDisk   // the disks that were rolled back
	reason  string       // why the last of them has failed
	notes   []api.Text   // what remains of their destinations
}

// outcome is a failure if any disk was rolled back, and then also names the disks that have moved.
func (l liveResult) outcome(r *kind.Attempt, plan movePlan) error {
	if len(l.failed) == 0 {
		return l.defined.outcome(r, l.moved)
	}

	reason := api.Text{Message: l.reason}
	switch {
	case r.Cancelled != "":
		reason = api.Text{Message: r.Cancellation()}
	case r.Status.StartErr != nil:
		reason = api.Textf("%v", r.Status.StartErr)
	}
	r.NoteAll(l.notes)
	if len(l.moved) > 0 {
		r.Note("however, %s", l.moved[0])
		r.NoteAll(l.moved[1:])
		noteAll(r, l.defined.notes)
	}
	return kind.Failed("cannot move %s: %s; guest %s continues to use %s", fromTo(l.failed), reason, plan.Guest, sourceNames(l.failed))
}

// arrival says whether a disk without a mirror is on its destination.
type arrival int

const (
	arrivalUnknown arrival = iota // either end may have the current data
	arrived                       // the destination has the current data
	notArrived                    // the source has the current data
)

// judgeArrival determines which end of a disk without a mirror has the current data. The reason explains notArrived.
func (k mover) judgeArrival(ctx context.Context, disk liveDisk, key string) (outcome arrival, reason string, err error) {
	if disk.location == onDest {
		return arrived, "", nil
	}
	if disk.location == onSource {
		reason := "the block copy ended before it was synchronized"
		if disk.toFile() {
			reason += " (check that the destination is available and has free space)"
		}
		return notArrived, reason, nil
	}

	// No guest runs here with either end, so the tags and the definition are the only evidence.
	switch {
	case disk.dst.undone():
		return notArrived, "the guest stopped before it had switched", nil
	case disk.dst.complete():
		return arrived, "", nil // completeLive has committed it; the guest has since stopped or migrated
	case !disk.dst.created:
		src, err := k.observeSource(ctx, key, disk.moveDisk)
		if err != nil {
			return arrivalUnknown, "", err
		}
		if src.superseded {
			// The source is tagged at the pivot, so the destination was current and was removed later.
			return arrivalUnknown, "", nil
		}
	}
	return k.judgeByDefinition(ctx, disk, key)
}

// judgeByDefinition is the last part of judgeArrival. It compares this host's definition with the pivot tag.
func (k mover) judgeByDefinition(ctx context.Context, disk liveDisk, key string) (outcome arrival, reason string, err error) {
	defined, _, err := k.definedAt(disk.moveDisk, disk.Users[0], disk.dst.ID)
	if err != nil {
		return arrivalUnknown, "", err
	}

	switch {
	case disk.dst.pivot && defined == onDest:
		return arrived, "", nil
	case disk.dst.pivot:
		// The switch has begun. Only a source that was never tagged proves that it did not get as far as the pivot.
		if !k.sourceCurrent(ctx, key, disk.moveDisk) {
			return arrivalUnknown, "", nil
		}
	case disk.dst.created && defined == onDest:
		// An administrator has pivoted the disk, or changed the definition.
		return arrivalUnknown, "", nil
	}
	return notArrived, fmt.Sprintf("%s, and the copy was never synchronized", disk.location), nil
}

// beginsLate reports whether libvirt has a mirror that the status file does not show yet. libvirt answers the
// query only after an earlier request that timed out has finished.
func (k mover) beginsLate(ctx context.Context, plan movePlan, disk liveDisk) (bool, error) {
	if disk.location != onSource {
		return false, nil
	}
	blockJob, err := k.Virt.BlockJob(ctx, plan.UUID, disk.target())
	if kind.IsOutcomeOpen(ctx, err) {
		return false, err
	}
	return err == nil && blockJob.Found && blockJob.Copy, nil
}

// completeLive updates the tags, locks and definitions after a pivot. If it must be repeated, wait is the reason.
func (k mover) completeLive(
	ctx context.Context, cmd command.Command, plan movePlan, disk liveDisk, defined *redefinition,
) (wait string, err error) {
	// The source is not superseded yet if an administrator has pivoted the disk. But once the destination is complete,
	// the source may have been reused, and must be left alone.
	work := plan.work(cmd.Key)
	if disk.dst.incomplete {
		if err := k.supersede(ctx, work, disk.moveDisk); err != nil {
			return "", err
		}
	}

	// Let the guest's holds follow the disk.
	if err := k.Engine.SyncHolds(ctx, plan.UUID); err != nil {
		return "", err
	}
	status, err := k.observeLive(plan, disk.moveDisk, disk.dst.ID)
	if err != nil {
		return "", err
	}
	needsLock := status.location == onDest && !disk.toFile()
	if needsLock && !k.heldBy(disk.dst.ID, plan.UUID) {
		return fmt.Sprintf("guest %s does not hold the lock on %s yet", plan.Guest, disk.Dest), nil
	}

	if err := k.markComplete(ctx, work, plan, disk.moveDisk, disk.dst, defined); err != nil {
		return "", err
	}
	return k.checkSourceInactive(ctx, cmd.Key, disk.moveDisk)
}

// checkSourceInactive returns a reason to wait while a source volume is still active on this host.
func (k mover) checkSourceInactive(ctx context.Context, key string, disk moveDisk) (wait string, err error) {
	if disk.fromFile() {
		return "", nil
	}
	src, err := k.observeSource(ctx, key, disk)
	if err != nil || !src.exists {
		return "", err
	}

	state, err := k.Engine.StateOf(ctx, src.Volume)
	if err != nil {
		return "", err
	}
	if !state.Is(model.ModeOff) {
		return fmt.Sprintf("the source %s is still %s on %s", disk.Volume, state, k.Host), nil
	}
	return "", nil
}

// heldBy reports whether the guest with the given UUID holds a volume.
func (k mover) heldBy(id model.VolumeID, uuid string) bool {
	return slices.ContainsFunc(k.Engine.HoldsOf(id), func(hold model.Hold) bool {
		return hold.Owner == uuid && hold.Phase == model.PhaseHeld
	})
}

// rollBack leaves the guest as it is and removes the destination. The note says what remains of that.
func (k mover) rollBack(ctx context.Context, work activation.Owner, disk liveDisk) (note api.Text, err error) {
	// The source loses its superseded tag only if this command set it, because another move may have done so while this
	// host was down. For a destination file, which has no pivot tag, it is enough that the guest still runs on the source.
	stillOnSource := disk.toFile() && disk.location == onSource
	if disk.dst.pivot || stillOnSource {
		if err := k.retagSource(ctx, work, disk.moveDisk, nil, disk.outdatedTags()); err != nil {
			return api.Text{}, err
		}
	}
	if disk.fromDevice() {
		if err := k.unmanagedSource(work, disk.moveDisk).reinstate(ctx); err != nil {
			return api.Text{}, err
		}
	}
	if err := k.undoDefinition(ctx, work.Key, disk.moveDisk, disk.dst); err != nil {
		return api.Text{}, err
	}

	// End the guest's hold on the destination.
	if err := k.Engine.SyncHolds(ctx, work.Guest); err != nil {
		return api.Text{}, err
	}
	return discard(ctx, k.output(work, disk.moveDisk))
}
