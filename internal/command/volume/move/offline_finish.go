package move

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/engine/activation"
)

// offlineDisk is a disk that no guest is using, with the current state of its ends.
type offlineDisk struct {
	moveDisk
	src sourceState
	dst destState
}

// finishOffline commits or aborts an offline move, by the protocol in offline.go.
func (k mover) finishOffline(ctx context.Context, r *kind.Attempt, plan movePlan) error {
	report, err := jobrun.Result(ctx, k.Jobs, r.Key)
	if err != nil {
		return err
	}

	var disks []offlineDisk
	for _, disk := range plan.Disks {
		dst, err := k.observeDest(ctx, r.Key, disk)
		if err != nil {
			return err
		}
		// A failed job commits nothing, so the move can then be aborted without access to a source file.
		sourceIsNeeded := !disk.fromFile() || disk.fromDevice() || report.OK()
		src, err := k.observeSource(ctx, r.Key, disk)
		if err != nil && sourceIsNeeded {
			return err
		}
		if disk.toFile() && src.committed && !dst.exists {
			return disk.missingCopy()
		}
		disks = append(disks, offlineDisk{moveDisk: disk, src: src, dst: dst})
	}

	if slices.ContainsFunc(disks, offlineDisk.decided) {
		return k.completeDecided(ctx, r, plan, disks)
	}

	if !report.OK() || r.Cancelled != "" {
		return k.abortOffline(ctx, r, plan, disks, jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr))
	}

	reason, err := k.prepareCommit(ctx, r.Key, plan, disks)
	if err != nil {
		return err
	}
	if reason != "" {
		return k.abortOffline(ctx, r, plan, disks, api.Text{Message: reason})
	}
	return k.commitOffline(ctx, r, plan, disks)
}

// decided reports whether the move of this disk is committed. Once the copy is complete, the source may have been
// reused or deleted, so its tags no longer count.
func (d offlineDisk) decided() bool {
	if !d.dst.verified() {
		return false
	}
	return !d.dst.incomplete || d.src.committed
}

// anyComplete reports whether the copy of any disk is complete. That proves that all sources have been superseded,
// although some may have been deleted since.
func anyComplete(disks []offlineDisk) bool {
	return slices.ContainsFunc(disks, func(disk offlineDisk) bool { return disk.dst.complete() })
}

// missingCopy is the outcome for a committed move whose destination file cannot be found.
func (d moveDisk) missingCopy() error {
	return kind.Undecided("%s, the copy of %s, is missing; mount its file system, or check both and run 'virtlvm command resolve ID'",
		d.Dest, d.Volume)
}

// keptNote returns the note for a verified copy whose move may have been committed. The evidence is lost if the
// administrator has since deleted or overwritten the source.
func (d moveDisk) keptNote() string {
	return fmt.Sprintf("%s was kept because it may be the only complete copy of %s: check both before you delete either", d.Dest, d.Volume)
}

// prepareCommit secures the disks, stores the intent and withdraws the source files, or returns why the move must be
// aborted. The intent precedes the renames, so that Recover can undo them.
func (k mover) prepareCommit(ctx context.Context, key string, plan movePlan, disks []offlineDisk) (reason string, err error) {
	reason, err = k.secureDisks(ctx, key, plan, disks)
	if err != nil || reason != "" {
		return reason, err
	}

	_, err = k.storeIntent(ctx, plan.work(key), plan)
	if err != nil && !kind.IsTransient(ctx, err) {
		return err.Error(), nil
	}
	if err != nil {
		return "", err
	}

	return k.withdrawFiles(ctx, key, disks)
}

// withdrawFiles hides the source files from starting guests, or returns a reason if one is open or has been modified.
func (k mover) withdrawFiles(ctx context.Context, key string, disks []offlineDisk) (reason string, err error) {
	for _, disk := range disks {
		if !disk.fromFile() {
			continue
		}
		if err := k.unmanagedSource(activation.Owner{Key: key}, disk.moveDisk).withdraw(ctx); err != nil {
			return err.Error(), ctx.Err()
		}
	}
	return "", nil
}

// secureDisks returns a reason if a source or its copy may have been modified since the job. Otherwise it trims the
// thin copies and secures the files, and updates the state of those in disks.
func (k mover) secureDisks(ctx context.Context, key string, plan movePlan, disks []offlineDisk) (reason string, err error) {
	work := plan.work(key)
	for i, disk := range disks {
		if !disk.fromFile() {
			if reason, err := k.checkStillLocked(ctx, work, disk.Volume, disk.src.Volume); err != nil || reason != "" {
				return reason, err
			}
		}
		if !disk.toFile() {
			if reason, err := k.checkStillLocked(ctx, work, disk.Dest, disk.dst.Volume); err != nil || reason != "" {
				return reason, err
			}
		}

		if disk.dst.undone() {
			return "an earlier attempt to finish the command has given up " + disk.Dest + "; repeat the command", nil
		}

		if err := k.Destinations().TrimCopy(ctx, work, disk.dst.Volume, disk.Tags); err != nil {
			return "", err
		}
		if err := k.secureFiles(ctx, key, disk.moveDisk); err != nil {
			return err.Error(), ctx.Err()
		}
		if disk.toFile() && !disk.dst.exists { // secureFiles has just given it its final name
			disks[i].dst = destState{exists: true, created: true, incomplete: true}
		}
	}
	return "", nil
}

// checkStillLocked returns a reason unless the command has held a volume exclusively without interruption. The volume is
// zero if it no longer exists.
func (k mover) checkStillLocked(ctx context.Context, work activation.Owner, name string, volume model.Volume) (reason string, err error) {
	if volume.ID == (model.VolumeID{}) {
		return name + " was removed or replaced", nil
	}
	exclusive, err := k.Locking().HeldExclusively(ctx, work, volume)
	if err != nil {
		return "", err
	}
	if !exclusive {
		return fmt.Sprintf("%s may have been modified after the copy because the command lost its exclusive lock "+
			"(this host restarted, or the lock was released manually)", name), nil
	}
	return "", nil
}

// completeDecided completes a committed move after a crash, provided that the remaining disks are unchanged.
func (k mover) completeDecided(ctx context.Context, r *kind.Attempt, plan movePlan, disks []offlineDisk) error {
	allWereSuperseded := anyComplete(disks)
	var remaining []offlineDisk
	for _, disk := range disks {
		if disk.toFile() && !disk.dst.exists {
			return disk.missingCopy()
		}
		deletedAfterCommit := allWereSuperseded && !disk.src.exists
		if !disk.decided() && !deletedAfterCommit {
			remaining = append(remaining, disk)
		}
	}

	reason, err := k.secureDisks(ctx, r.Key, plan, remaining)
	if err != nil {
		return err
	}
	if reason == "" {
		reason, err = k.withdrawFiles(ctx, r.Key, remaining)
		if err != nil {
			return err
		}
	}
	if reason != "" {
		return kind.Undecided("only some of the disks have moved, and %s; "+
			"check all volumes and the guest definitions, then run 'virtlvm command resolve ID'", reason)
	}
	return k.commitOffline(ctx, r, plan, disks)
}

// commitOffline marks all copies as verified, supersedes all sources, and then completes each copy and updates the
// definitions.
func (k mover) commitOffline(ctx context.Context, r *kind.Attempt, plan movePlan, disks []offlineDisk) error {
	work := plan.work(r.Key)
	pivotTag := model.TagPivot + r.Key

	for _, disk := range disks {
		if !disk.dst.incomplete {
			continue // the copy is gone, or already complete
		}
		if err := k.markPivot(ctx, work, disk.moveDisk, disk.dst); err != nil {
			return err
		}
	}

	// The first source that is superseded commits the move.
	for _, disk := range disks {
		if !disk.dst.incomplete {
			continue // its source may be in use again
		}
		if err := k.supersede(ctx, work, disk.moveDisk, pivotTag); err != nil {
			return err
		}
	}

	var moved []api.Text
	var defined redefinition
	for _, disk := range disks {
		if err := k.markComplete(ctx, work, plan, disk.moveDisk, disk.dst, &defined); err != nil {
			return err
		}
		if err := k.retagSource(ctx, work, disk.moveDisk, nil, []string{pivotTag}); err != nil {
			return err
		}
		moved = append(moved, api.Text{Message: disk.movedText()})
		moved = append(moved, plan.leftoverNotes(disk.moveDisk, r.Key, "is marked")...)
	}
	return defined.outcome(r, moved)
}

// movedText describes a disk whose offline move is complete.
func (d offlineDisk) movedText() string {
	text := fmt.Sprintf("%s is a verified copy of %s", d.Dest, d.Volume)
	for _, user := range d.Users {
		text += fmt.Sprintf(", and is disk %s of guest %s", user.Target, user.Guest)
	}
	return text
}

// abortOffline gives source files their names back, and removes the copies that are certainly not needed.
func (k mover) abortOffline(ctx context.Context, r *kind.Attempt, plan movePlan, disks []offlineDisk, reason api.Text) error {
	k.ZeroFirst = k.ZeroFirst.Pinned() // Discard must zero only a copy that giveUp has marked
	work := plan.work(r.Key)
	for _, disk := range disks {
		if disk.fromDevice() {
			if err := k.unmanagedSource(work, disk.moveDisk).reinstate(ctx); err != nil {
				return err
			}
		} else if disk.fromFile() {
			k.sourceFile(r.Key, disk.moveDisk).restore(ctx, r)
		}
		if k.mayBeOnlyCopy(work, disk) {
			r.Note("%s", disk.keptNote())
			continue
		}

		if err := k.giveUp(ctx, work, disk); err != nil {
			return err
		}
		note, err := discard(ctx, k.output(work, disk.moveDisk))
		if err != nil {
			return err
		}
		r.Note("%s", note)
	}
	return kind.Failed("cannot move %s: %s", fromTo(plan.Disks), reason)
}

// giveUp marks a copy as undone if it will be zeroed before its removal. The reason for an abort can pass, and a later
// attempt would then commit the zeros.
func (k mover) giveUp(ctx context.Context, work activation.Owner, disk offlineDisk) error {
	isOwnVolume := !disk.toFile() && disk.dst.created && disk.dst.incomplete
	if !isOwnVolume || disk.dst.undone() || !k.ZeroFirst(ctx, disk.dst.VG) {
		return nil
	}
	return k.Engine.Retag(ctx, work, disk.dst.Volume, []string{model.TagSuperseded}, nil)
}

// mayBeOnlyCopy reports whether a destination is verified, and its source is not known to be intact. The source is
// intact if the move of the disk is undecided and the command has held the source all along.
func (k mover) mayBeOnlyCopy(work activation.Owner, disk offlineDisk) bool {
	if !disk.dst.verified() {
		return false
	}
	return disk.decided() || !k.Locking().Holds(work, disk.src.Volume)
}
